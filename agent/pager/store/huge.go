package store

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"math/bits"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
)

// hugeFlags are those of memfd_create(2) for pages of that size, in bytes.
func hugeFlags(size int64) int {
	if size == pager.PageSize {
		return 0
	}
	return unix.MFD_HUGETLB | bits.TrailingZeros64(uint64(size))<<unix.MFD_HUGE_SHIFT
}

// hugeFile is a memfd of huge pages, of which the kernel has neither write(2) nor holes that are smaller than a page.
type hugeFile struct {
	*os.File
	page int64 // bytes
}

// WriteAt writes through a mapping. Its page is taken from the host's pool first: if there were none, that would be a SIGBUS.
func (f hugeFile) WriteAt(content []byte, offset int64) (n int, err error) {
	for at, size := range f.parts(offset, int64(len(content))) {
		first := at - at%f.page
		if err := fallocate(f.File, 0, first, f.page); errors.Is(err, unix.ENOSPC) {
			return n, fmt.Errorf("the host has no more huge pages of %d KiB: raise vm.nr_hugepages there", f.page>>10)
		} else if err != nil {
			return n, err
		}
		page, err := unix.Mmap(int(f.Fd()), first, int(f.page), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		if err != nil {
			return n, err
		}
		n += copy(page[at-first:][:size], content[n:])
		if err := unix.Munmap(page); err != nil {
			return n, err
		}
	}
	return n, nil
}

// punch gives back the pages that are in a range, and clears what it has of others.
func (f hugeFile) punch(offset, length int64) error {
	if err := (smallFile{f.File}).punch(offset, length); err != nil {
		return err
	}
	var content [pager.PageSize]byte
	for at, size := range f.parts(offset, length) {
		for end := at + size; size < f.page && at < end; at += pager.PageSize {
			n, err := f.ReadAt(content[:], at)
			if slices.ContainsFunc(content[:n], func(b byte) bool { return b != 0 }) { // Linux 5.19 has done that
				clear(content[:])
				_, err = f.WriteAt(content[:], at)
			}
			if err != nil && !errors.Is(err, io.EOF) {
				return err
			}
		}
	}
	return nil
}

// parts are offset and length of what each page has of a range.
func (f hugeFile) parts(offset, length int64) iter.Seq2[int64, int64] {
	return func(yield func(int64, int64) bool) {
		for end := offset + length; offset < end; {
			size := min(end-offset, f.page-offset%f.page)
			if !yield(offset, size) {
				return
			}
			offset += size
		}
	}
}
