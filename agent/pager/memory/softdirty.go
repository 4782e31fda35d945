package memory

import (
	"errors"
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/pagetable"
	"github.com/drover-mesh/drover/agent/pager"
)

// softDirty tracks writes with the kernel's soft-dirty bits: Documentation/admin-guide/mm/soft-dirty.rst. Reading and clearing
// the bits is not atomic, so a write in between would be lost. They are therefore cleared once, before a full scan, and then
// show all writes since that time rather than since the last scan. When many pages are dirty, the bits are cleared again and
// all pages become unknown. That never happens for a frozen pod, which would have to wait while all pages are read.
//
// The bits belong to pages, not addresses. On mremap the kernel may move page tables unchanged (move_normal_pmd in
// mm/mremap.c), and memory that is discarded and then read gets the huge zero page. Both look clean although the content at the
// address has changed. So a page counts as clean only if its physical location is the same as in the last scan.
type softDirty struct {
	pid     int
	entries *entryWalker // PAGEMAP_SCAN doesn't report physical locations
	places  places
	fresh   bool // just cleared
	total   int  // pages seen in this scan, and how many of them were dirty
	dirty   int
}

func (t *softDirty) pages(_ walker, pagemap int, of mapping, visit func(span, state)) error {
	_, err := t.entries.each(pagemap, of, func(page span, entry uint64) {
		t.total++
		if stays := t.places.stays(page, entry); stays && !t.fresh && entry&pagetable.SoftDirty == 0 {
			visit(page, clean)
			return
		}
		t.dirty++
		visit(page, unknown)
	})
	return err
}

func (t *softDirty) release() error { return nil }

// begin prepares for the next scan.
func (t *softDirty) begin(frozen bool) error {
	const much = 4 // a quarter
	again := !frozen && !t.fresh && t.dirty > t.total/much
	t.fresh, t.total, t.dirty = false, 0, 0
	t.places.begin()
	if !again {
		return nil
	}
	t.fresh = true
	if err := clearSoftDirty(t.pid); err != nil && !gone(err) {
		return fmt.Errorf("process %d: clearing its soft-dirty bits: %w", t.pid, err)
	}
	return nil
}

// clearSoftDirty clears the bits of all pages of a process: proc_pid_clear_refs(5).
func clearSoftDirty(pid int) error {
	fd, err := unix.Open(fmt.Sprintf("/proc/%d/clear_refs", pid), unix.O_WRONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	_, err = unix.Write(fd, []byte("4"))
	return err
}

// newSoftDirty returns the method if the kernel supports it, which it checks on a page that it has just written. It doesn't
// clear any bits, because other callers may be checking at the same time.
func newSoftDirty() (*method, error) {
	w, err := openEntryWalker()
	if err != nil {
		return nil, err
	}
	page, err := unix.Mmap(-1, 0, pager.PageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, err
	}
	defer func() { _ = unix.Munmap(page) }()
	page[0] = 1
	self, err := unix.Open("/proc/self/pagemap", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(self)
	at := uint64(uintptr(unsafe.Pointer(unsafe.SliceData(page))))
	var is uint64
	if _, err := w.each(self, mapping{span: span{at, at + pagetable.PageSize()}}, func(_ span, entry uint64) { is = entry }); err != nil {
		return nil, err
	}
	if is&pagetable.SoftDirty == 0 {
		return nil, errors.New("this kernel has no soft-dirty bits (CONFIG_MEM_SOFT_DIRTY)")
	}
	if is&pagetable.Frame == 0 {
		return nil, errors.New("the kernel doesn't show where pages are")
	}
	track := func(spaces []*space) error {
		for _, s := range spaces {
			s.tracker = &softDirty{pid: s.pid, entries: w, dirty: 1} // so that the first scan clears the bits
		}
		return nil
	}
	return &method{name: SoftDirty, track: track}, nil
}
