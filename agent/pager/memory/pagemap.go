package memory

import (
	"errors"
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/pagetable"
)

// Categories of pages, and the flags of a scan: enum and PM_SCAN_* in include/uapi/linux/fs.h of the kernel's source.
const (
	pageWPAllowed = 1 << 0
	pageWritten   = 1 << 1
	pageFile      = 1 << 2
	pagePresent   = 1 << 3
	pageSwapped   = 1 << 4
	pageZero      = 1 << 5
	pageGuard     = 1 << 8 // Linux 6.15
)

// walker finds the pages with content in a range of an address space. It reuses its buffers and isn't safe for concurrent use.
type walker interface {
	// walk calls visit, in order, for runs of private pages that have content and are present or swapped. After an error, from
	// is where the walk stopped; the earlier visits are valid.
	walk(pagemap int, of mapping, flags uint64, visit func(s span, categories uint64)) (from uint64, err error)
}

// pageRegion is struct page_region of linux/fs.h.
type pageRegion struct{ start, end, categories uint64 }

// scanArg is struct pm_scan_arg of linux/fs.h.
type scanArg struct {
	size, flags, start, end, walkEnd, vec, vecLen, maxPages           uint64
	categoryInverted, categoryMask, categoryAnyOf, returnedCategories uint64
}

// ioctlPagemapScan is PAGEMAP_SCAN: _IOWR('f', 16, struct pm_scan_arg).
const ioctlPagemapScan = 3<<30 | uintptr(unsafe.Sizeof(scanArg{}))<<16 | 'f'<<8 | 16

// scanWalker uses PAGEMAP_SCAN, available since Linux 6.7: Documentation/admin-guide/mm/pagemap.rst.
type scanWalker struct {
	guards  uint64 // pageGuard if the kernel supports it
	regions []pageRegion
}

func (w *scanWalker) walk(pagemap int, of mapping, flags uint64, visit func(span, uint64)) (uint64, error) {
	// Select what CRIU dumps (should_dump_page in criu/mem.c, pmc_fill in criu/pagemap-cache.c). pageFile is slower, because
	// the kernel must read each struct page, while the other categories are in the page table (pagemap_page_category in
	// fs/proc/task_mmu.c).
	not := pageZero | w.guards
	if !of.anonymous {
		not |= pageFile
	}
	return w.scan(pagemap, of.span, scanArg{
		flags: flags, categoryInverted: not, categoryMask: not, categoryAnyOf: pagePresent | pageSwapped,
		returnedCategories: pageWritten,
	}, visit)
}

// stride is the most bytes that one call write-protects. The kernel locks the process's mappings during the call, and a page
// can take a microsecond in a virtual machine. stride bounds how long a thread that changes mappings is blocked, along with
// those queued behind it.
const stride = 16 << 20

func (w *scanWalker) scan(pagemap int, of span, arg scanArg, visit func(span, uint64)) (uint64, error) {
	arg.size, arg.start = uint64(unsafe.Sizeof(arg)), of.start
	arg.vec = uint64(uintptr(unsafe.Pointer(unsafe.SliceData(w.regions))))
	arg.end = of.end
	if arg.flags&scanProtect != 0 {
		arg.maxPages = stride / pagetable.PageSize()
	}
	for arg.start < of.end {
		// The kernel allocates its own buffer for up to this many regions.
		arg.vecLen = min((arg.end-arg.start)/pagetable.PageSize()+2, uint64(len(w.regions)))
		n, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(pagemap), ioctlPagemapScan, uintptr(unsafe.Pointer(&arg)))
		if errno == unix.EINTR {
			continue
		}
		if errno != 0 {
			return arg.start, errno
		}
		for _, r := range w.regions[:n] {
			visit(span{r.start, r.end}, r.categories)
		}
		next := arg.walkEnd
		if n > 0 {
			// After a complete walk, walk_end is where the kernel last flushed its buffer of 512 regions (do_pagemap_scan
			// doesn't update it at the end). Everything up to the last region has been reported and protected.
			next = max(next, w.regions[n-1].end)
		}
		if next <= arg.start {
			return arg.start, fmt.Errorf("PAGEMAP_SCAN stopped at %x", arg.start)
		}
		arg.start = next
	}
	return of.end, nil
}

// newWalker returns the best walker that the kernel supports.
func newWalker() (walker, error) {
	self, err := unix.Open("/proc/self/pagemap", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("opening the page map: %w", err)
	}
	defer unix.Close(self)
	const room = 8192 // regions: 192 KiB
	for _, guards := range []uint64{pageGuard, 0} {
		w := &scanWalker{guards: guards, regions: make([]pageRegion, room)}
		at := uint64(uintptr(unsafe.Pointer(unsafe.SliceData(w.regions)))) &^ (pagetable.PageSize() - 1)
		if _, err = w.walk(self, mapping{span: span{at, at + pagetable.PageSize()}}, 0, func(span, uint64) {}); err == nil {
			return w, nil
		}
	}
	if !errors.Is(err, unix.ENOTTY) {
		return nil, fmt.Errorf("scanning the page map: %w", err)
	}
	return openEntryWalker()
}
