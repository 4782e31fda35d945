// Package pagetable reads the page table of a process from /proc/PID/pagemap.
package pagetable

import (
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Bits of an entry: Documentation/admin-guide/mm/pagemap.rst.
const (
	Frame     = 1<<55 - 1
	SoftDirty = 1 << 55
	Exclusive = 1 << 56
	guard     = 1 << 58
	File      = 1 << 61
	Swapped   = 1 << 62
	Present   = 1 << 63
)

// PageSize returns the size of this kernel's pages in bytes. Each has one entry.
func PageSize() uint64 { return uint64(os.Getpagesize()) }

// HugePageSize returns the size of a transparent huge page in bytes, which is what one page of entries maps.
func HugePageSize() uint64 { return PageSize() / entrySize * PageSize() }

// entrySize is the size of an entry in bytes.
const entrySize = 8

// Populated reports whether a page has content, in memory or in swap space.
func Populated(entry uint64) bool { return entry&(Present|Swapped) != 0 && entry&guard == 0 }

// Read reads the entries of the pages starting at from and returns their number. That is 0 if the address space is gone
// (pagemap_read in fs/proc/task_mmu.c).
func Read(pagemap int, from uint64, into []uint64) (int, error) {
	buffer := unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(into))), len(into)*entrySize)
	n, err := unix.Pread(pagemap, buffer, int64(from/PageSize()*entrySize))
	if err != nil {
		return 0, fmt.Errorf("reading the page map: %w", err)
	}
	return n / entrySize, nil
}
