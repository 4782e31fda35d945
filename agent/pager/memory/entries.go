package memory

import (
	"encoding/binary"
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/pagetable"
	"github.com/drover-mesh/drover/agent/pager"
)

// entryWalker reads /proc/PID/pagemap, for kernels without PAGEMAP_SCAN.
type entryWalker struct {
	zero    uint64 // frame of the zero page; 0 if unknown
	entries []uint64
}

func (w *entryWalker) walk(pagemap int, of mapping, _ uint64, visit func(span, uint64)) (uint64, error) {
	return w.each(pagemap, of, func(page span, _ uint64) { visit(page, pagePresent) })
}

// each calls visit for the same pages as walk, one at a time and with their entries.
func (w *entryWalker) each(pagemap int, of mapping, visit func(page span, entry uint64)) (uint64, error) {
	var not uint64
	if !of.anonymous { // in anonymous memory this bit marks the huge zero page (since July 2024), which CRIU dumps
		not = pagetable.File
	}
	for of.start < of.end {
		n, err := w.fill(pagemap, of.span)
		if err != nil || n == 0 { // n is 0 if the address space is gone
			return of.start, err
		}
		for _, e := range w.entries[:n] {
			page := span{of.start, of.start + pagetable.PageSize()}
			of.start = page.end
			if !pagetable.Populated(e) || e&not != 0 || w.isZero(e) {
				continue
			}
			visit(page, e)
		}
	}
	return of.end, nil
}

// isZero reports whether an entry maps the zero page. Without the privilege to see frames, all frames read as 0.
func (w *entryWalker) isZero(entry uint64) bool {
	return entry&pagetable.Present != 0 && w.zero != 0 && entry&pagetable.Frame == w.zero
}

// fill reads the entries of the first pages of a range.
func (w *entryWalker) fill(pagemap int, of span) (int, error) {
	return pagetable.Read(pagemap, of.start, w.entries[:min((of.end-of.start)/pagetable.PageSize(), uint64(len(w.entries)))])
}

func openEntryWalker() (*entryWalker, error) {
	self, err := unix.Open("/proc/self/pagemap", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("opening the page map: %w", err)
	}
	defer unix.Close(self)
	page, err := unix.Mmap(-1, 0, pager.PageSize, unix.PROT_READ, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, err
	}
	defer func() { _ = unix.Munmap(page) }()
	const room = 8192
	w := &entryWalker{entries: make([]uint64, room)}
	first := page[0] // reading maps the zero page, in most kernels
	at := uint64(uintptr(unsafe.Pointer(unsafe.SliceData(page))))
	if _, err := w.fill(self, span{at, at + pagetable.PageSize()}); err != nil {
		return nil, err
	}
	if frame := w.entries[first] & pagetable.Frame; isZeroPage(frame) {
		w.zero = frame
	}
	return w, nil
}

// Bits of an entry of /proc/kpageflags: Documentation/admin-guide/mm/pagemap.rst.
const (
	flagHuge     = 1 << 22
	flagZeroPage = 1 << 24
)

// isZeroPage reports whether a frame is permanently the zero page. Some kernels give a page that was only read its own frame,
// which another process can get once it is unmapped. The frame of the huge zero page can be reused too. Pages that are not
// known to be zero are read.
func isZeroPage(frame uint64) bool {
	all, err := unix.Open("/proc/kpageflags", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(all)
	var entry [8]byte
	n, err := unix.Pread(all, entry[:], int64(frame)*int64(len(entry)))
	return err == nil && n == len(entry) && binary.NativeEndian.Uint64(entry[:])&(flagZeroPage|flagHuge) == flagZeroPage
}
