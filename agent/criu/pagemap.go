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
)

// An image pagemap-PID.img says which pages of a process are in the images: criu/include/magic.h, images/pagemap.proto,
// criu/include/pagemap.h.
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
	pagemapShared = "shmem-" // pagemaps of shared memory, of which nothing is lazy
)

// Extent is a run of pages that a dump has found in a process.
type Extent struct {
	Address, Pages uint64
	Lazy           bool // left out of the images: a restore has to bring them
}

// Pagemaps calls each with the pages that a dump has found in a process, by its id in its container, in the order of their addresses.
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

// PagemapOf tells whether an image of that name lists the pages of a process, and of which.
func PagemapOf(name string) (pid int, is bool, err error) {
	name, is = strings.CutPrefix(name, pagemapPrefix)
	if !is || strings.HasPrefix(name, pagemapShared) {
		return 0, false, nil
	}
	pid, err = strconv.Atoi(strings.TrimSuffix(name, pagemapSuffix))
	if err != nil {
		return 0, false, fmt.Errorf("looking for lazy pages: image %s%s is of no process", pagemapPrefix, name)
	}
	return pid, true, nil
}

// ReadPagemap reads such an image.
func ReadPagemap(path string) ([]Extent, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("reading a list of pages: %w", err)
	}
	found, err := parsePagemap(data)
	if err != nil {
		return nil, fmt.Errorf("reading image %s: %w", filepath.Base(path), err)
	}
	return found, nil
}

// errPagemap says that an image is not what CRIU writes.
var errPagemap = errors.New("not an image of what it should be of")

func parsePagemap(data []byte) (found []Extent, err error) {
	const entrySize = 20 // bytes, as a rule
	head, found := true, make([]Extent, 0, len(data)/entrySize)
	err = messages(data, pagemapMagic, func(entry []byte) error {
		if head {
			head = false
			return nil
		}
		address, pages, flags, err := pagemapEntry(entry)
		found = append(found, Extent{Address: address, Pages: pages, Lazy: flags&flagLazy != 0 && flags&flagPresent == 0})
		return err
	})
	return found, err
}

// messages calls each with the messages of an image of that kind.
func messages(data []byte, magic uint32, each func(message []byte) error) error {
	if len(data) < imageHeaderSize || binary.LittleEndian.Uint32(data) != commonMagic || binary.LittleEndian.Uint32(data[4:]) != magic {
		return errPagemap
	}
	return eachMessage(data[imageHeaderSize:], each)
}

// eachMessage calls each with the messages behind the header of an image, in front of each of which stands its size in four bytes.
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
		switch field { // there may be a hundred thousand, while the pod stands still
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
