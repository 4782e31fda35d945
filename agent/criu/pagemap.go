package criu

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/drover-mesh/drover/internal/bounded"
)

// The image pagemap-PID.img says which pages of a process are in the images; see criu/include/magic.h,
// images/pagemap.proto and criu/include/pagemap.h.
const (
	pagemapMagic  = 0x56084025
	vaddrField    = 1 // pagemap_entry.vaddr
	fewPagesField = 2 // pagemap_entry.compat_nr_pages
	flagsField    = 4 // pagemap_entry.flags
	pagesField    = 5 // pagemap_entry.nr_pages, since CRIU 4.2
	flagLazy      = 1 << 1
	flagPresent   = 1 << 2
	pagemapPrefix = "pagemap-"
	pagemapSuffix = ".img"
	pagemapShared = "shmem-" // pagemaps of shared memory, which is never restored lazily
)

// extentPage is the size in bytes of the pages that an [Extent] counts.
const extentPage = 4096

// Extent is a run of pages that a dump found in a process.
type Extent struct {
	Address, Pages uint64 // pages of 4 KiB, however large this kernel's are
	Lazy           bool   // left out of the images, so they must be supplied to the restore
}

// Pagemaps calls each for every dumped process, with its PID inside the container and its pages in address order.
func Pagemaps(images string, each func(pid int, found []Extent) error) error {
	entries, err := os.ReadDir(images)
	if err != nil {
		return fmt.Errorf("looking for lazy pages: %w", err)
	}
	for _, e := range entries {
		pid, is, err := PagemapOf(e.Name())
		if err != nil {
			return err
		}
		if !is {
			continue
		}
		found, err := ReadPagemap(filepath.Join(images, e.Name()))
		if err == nil {
			err = each(pid, found)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// PagemapOf reports whether an image name is that of a process's pagemap, and returns the PID.
func PagemapOf(name string) (pid int, is bool, err error) {
	name, is = strings.CutPrefix(name, pagemapPrefix)
	if !is || strings.HasPrefix(name, pagemapShared) {
		return 0, false, nil
	}
	pid, err = strconv.Atoi(strings.TrimSuffix(name, pagemapSuffix))
	if err != nil {
		return 0, false, fmt.Errorf("looking for lazy pages: image %s%s has no PID in its name", pagemapPrefix, name)
	}
	return pid, true, nil
}

// ReadPagemap reads a pagemap image.
func ReadPagemap(path string) ([]Extent, error) {
	data, err := bounded.ReadFile(path, maxImageSize)
	if err != nil {
		return nil, fmt.Errorf("reading a list of pages: %w", err)
	}
	found, err := parsePagemap(data)
	if err != nil {
		return nil, fmt.Errorf("reading image %s: %w", filepath.Base(path), err)
	}
	return found, nil
}

// errPagemap means that an image is not in the format that CRIU writes.
var errPagemap = errors.New("not a valid image of the expected type")

func parsePagemap(data []byte) (found []Extent, err error) {
	const entrySize = 20 // typical size in bytes
	parts := uint64(os.Getpagesize() / extentPage)
	head, found := true, make([]Extent, 0, len(data)/entrySize)
	err = messages(data, pagemapMagic, func(entry []byte) error {
		if head {
			head = false
			return nil
		}
		address, pages, flags, err := pagemapEntry(entry)
		found = append(found, Extent{Address: address, Pages: pages * parts, Lazy: flags&flagLazy != 0 && flags&flagPresent == 0})
		return err
	})
	return found, err
}

// messages checks an image's type and calls each for every message.
func messages(data []byte, magic uint32, each func(message []byte) error) error {
	if len(data) < imageHeaderSize || binary.LittleEndian.Uint32(data) != commonMagic || binary.LittleEndian.Uint32(data[4:]) != magic {
		return errPagemap
	}
	return eachMessage(data[imageHeaderSize:], each)
}

// eachMessage calls each for every message after an image's header. A four-byte size precedes each message.
func eachMessage(data []byte, each func(message []byte) error) error {
	for at := 0; at < len(data); {
		if len(data)-at < 4 {
			return errPagemap
		}
		size := int(binary.LittleEndian.Uint32(data[at:]))
		if at += 4; size > len(data)-at {
			return errPagemap
		}
		if err := each(data[at : at+size]); err != nil {
			return err
		}
		at += size
	}
	return nil
}

func pagemapEntry(entry []byte) (address, pages, flags uint64, err error) {
	err = fields(entry, 0, func(field protowire.Number, start, end int) error {
		var to *uint64
		switch field { // must be fast: there may be 100,000 entries, and the pod is frozen
		case vaddrField:
			to = &address
		case fewPagesField, pagesField:
			to = &pages
		case flagsField:
			to = &flags
		default:
			return nil
		}
		v, n := protowire.ConsumeVarint(entry[start:end])
		if n < 0 {
			return errPagemap
		}
		*to = v
		return nil
	})
	return address, pages, flags, err
}
