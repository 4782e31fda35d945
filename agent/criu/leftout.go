package criu

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/drover-mesh/drover/internal/bounded"
)

// The image memfd.img describes shared memory; see criu/include/magic.h and images/memfd.proto.
const (
	memfdImage = "memfd.img"
	memfdMagic = 0x48453499
	sizeField  = 4 // memfd_inode_entry.size
	shmidField = 5 // memfd_inode_entry.shmid
	sealsField = 6 // memfd_inode_entry.seals
	sealSeal   = 1 // F_SEAL_SEAL from linux/fcntl.h, set on every memfd created without MFD_ALLOW_SEALING
)

// SharedMemory is memory that a dump left out of its images. RestoreOptions.Shared must supply it.
type SharedMemory struct {
	Inode  int   // at the source; in hexadecimal, this is its file name in RestoreOptions.Shared
	Size   int64 // bytes
	Sealed bool  // no more seals can be added
}

// LeftOut lists the shared memory that a dump has left out of its images.
func LeftOut(images string) ([]SharedMemory, error) {
	left, err := leftOut(images)
	if err != nil {
		return nil, fmt.Errorf("looking for shared memory that was left out: %w", err)
	}
	return left, nil
}

func leftOut(images string) ([]SharedMemory, error) {
	maps, err := filepath.Glob(filepath.Join(images, pagemapPrefix+pagemapShared+"*"+pagemapSuffix))
	if err != nil || len(maps) == 0 {
		return nil, err
	}
	described, err := memfds(filepath.Join(images, memfdImage))
	if err != nil {
		return nil, err
	}
	var all []SharedMemory
	for _, path := range maps {
		digits := strings.TrimSuffix(strings.TrimPrefix(filepath.Base(path), pagemapPrefix+pagemapShared), pagemapSuffix)
		inode, err := strconv.Atoi(digits)
		if err != nil {
			return nil, fmt.Errorf("image %s has no shared memory ID in its name", path)
		}
		found, err := ReadPagemap(path)
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(found, func(e Extent) bool { return e.Lazy }) {
			continue
		}
		one, ok := described[inode]
		if !ok {
			return nil, fmt.Errorf("shared memory %#x has no size in %s", inode, memfdImage)
		}
		all = append(all, one)
	}
	return all, nil
}

// memfds reads the described memfds, by inode.
func memfds(path string) (map[int]SharedMemory, error) {
	data, err := bounded.ReadFile(path, maxImageSize)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	all := map[int]SharedMemory{}
	err = messages(data, memfdMagic, func(message []byte) error {
		var size, inode, seals uint64
		err := fields(message, 0, func(field protowire.Number, start, end int) error {
			to := map[protowire.Number]*uint64{sizeField: &size, shmidField: &inode, sealsField: &seals}[field]
			if to == nil {
				return nil
			}
			v, n := protowire.ConsumeVarint(message[start:end])
			if n < 0 {
				return errPagemap
			}
			*to = v
			return nil
		})
		all[int(inode)] = SharedMemory{Inode: int(inode), Size: int64(size), Sealed: seals == sealSeal}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return all, nil
}
