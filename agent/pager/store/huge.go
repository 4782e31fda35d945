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

// hugeFlags returns the memfd_create(2) flags for a page size in bytes.
func hugeFlags(size int64) int {
	if size == pager.PageSize {
		return 0
	}
	return unix.MFD_HUGETLB | bits.TrailingZeros64(uint64(size))<<unix.MFD_HUGE_SHIFT
}

// hugeFile is a memfd of huge pages. The kernel supports neither write(2) on it nor holes smaller than a page.
type hugeFile struct {
	*os.File
	page    int64            // bytes
	taken   map[int64]bool   // offsets of the pages allocated from the host's pool
	windows map[int64][]byte // mappings by offset
}

func newHugeFile(f *os.File, page int64) *hugeFile {
	return &hugeFile{File: f, page: page, taken: map[int64]bool{}, windows: map[int64][]byte{}}
}

// WriteAt writes through a mapping.
func (f *hugeFile) WriteAt(content []byte, offset int64) (n int, err error) {
	for at, size := range f.parts(offset, int64(len(content))) {
		if err := f.take(at - at%f.page); err != nil {
			return n, err
		}
		rest, err := f.mapped(at)
		if err != nil {
			return n, err
		}
		n += copy(rest[:size], content[n:])
	}
	return n, nil
}

// take allocates a page from the host's pool before it is touched. Touching it with an empty pool would raise SIGBUS.
func (f *hugeFile) take(offset int64) error {
	if f.taken[offset] {
		return nil
	}
	err := fallocate(f.File, 0, offset, f.page)
	if errors.Is(err, unix.ENOSPC) {
		return fmt.Errorf("the host has no more huge pages of %d KiB: raise vm.nr_hugepages there", f.page>>10)
	}
	f.taken[offset] = err == nil
	return err
}

// mapped returns the memory from offset to at least the end of its page. Mappings are cached, because creating one takes ten
// times as long as writing 4 KiB.
func (f *hugeFile) mapped(offset int64) ([]byte, error) {
	size := max(f.page, 1<<30)
	first := offset - offset%size
	if f.windows[first] == nil {
		window, err := unix.Mmap(int(f.Fd()), first, int(size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_NORESERVE)
		if err != nil {
			return nil, err
		}
		f.windows[first] = window
	}
	return f.windows[first][offset-first:], nil
}

// unmap removes the mappings. f may be nil.
func (f *hugeFile) unmap() {
	if f == nil {
		return
	}
	for first, window := range f.windows {
		_ = unix.Munmap(window) // never fails for a whole mapping that we created
		delete(f.windows, first)
	}
}

// punch frees the pages that lie fully in a range and zeroes the rest of the range.
func (f *hugeFile) punch(offset, length int64) error {
	if err := (smallFile{f.File}).punch(offset, length); err != nil {
		return err
	}
	var content [pager.PageSize]byte
	for at, size := range f.parts(offset, length) {
		if size == f.page {
			delete(f.taken, at)
			continue
		}
		for end := at + size; at < end; at += pager.PageSize {
			n, err := f.ReadAt(content[:], at)
			if slices.ContainsFunc(content[:n], func(b byte) bool { return b != 0 }) { // Linux 5.19 and later have zeroed it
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

// parts splits a range at page boundaries and yields the offset and length of each part.
func (f *hugeFile) parts(offset, length int64) iter.Seq2[int64, int64] {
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
