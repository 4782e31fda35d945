package memory

import (
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/pagetable"
)

// sentinel is our own mapping of an object, used to detect removed pages. If a process removes pages (MADV_REMOVE in
// madvise(2)) and then only reads them, they are zero but don't appear as written. The kernel unmaps removed pages from every
// process, and nothing faults them back into this mapping.
type sentinel struct {
	pages   []byte // never accessed
	pagemap int    // of this process
}

// lost returns those of the given pages that are no longer mapped in the sentinel. size is the object's size in bytes.
func (s *sentinel) lost(w walker, object int, size uint64, pages []span) (lost []span, err error) {
	if uint64(len(s.pages)) != size {
		s.close()
		if err := s.open(object, int(size)); err != nil {
			return nil, err
		}
	}
	var kept []span
	base := s.base()
	_, err = w.(*scanWalker).scan(s.pagemap, span{base, base + size}, scanArg{categoryMask: pagePresent}, func(part span, _ uint64) {
		kept = add(kept, span{part.start - base, part.end - base})
	})
	return minus(pages, kept), err
}

// renew maps the lost pages again and returns them with their surroundings. The kernel may map up to a huge page around them,
// which would hide a removal that has just happened there.
func (s *sentinel) renew(lost []span) (around []span, err error) {
	huge, base, size := pagetable.HugePageSize(), s.base(), uint64(len(s.pages))
	for _, part := range lost {
		for at := part.start &^ (pagetable.PageSize() - 1); at < part.end; at += stride {
			if err := unix.Madvise(s.pages[at:min(at+stride, part.end)], unix.MADV_POPULATE_READ); err != nil { // Linux 5.14
				return nil, fmt.Errorf("mapping its pages: %w", err)
			}
		}
		from, to := max((base+part.start)&^(huge-1), base)-base, min((base+part.end+huge-1)&^(huge-1)-base, size)
		if n := len(around); n > 0 && around[n-1].end >= from {
			around[n-1].end = to
		} else {
			around = append(around, span{from, to})
		}
	}
	return around, nil
}

func (s *sentinel) base() uint64 { return uint64(uintptr(unsafe.Pointer(unsafe.SliceData(s.pages)))) }

func (s *sentinel) open(object, size int) (err error) {
	if s.pagemap, err = unix.Open("/proc/self/pagemap", unix.O_RDONLY|unix.O_CLOEXEC, 0); err != nil {
		return err
	}
	if s.pages, err = unix.Mmap(object, 0, size, unix.PROT_READ, unix.MAP_SHARED|unix.MAP_NORESERVE); err != nil {
		unix.Close(s.pagemap)
		return err
	}
	return unix.Madvise(s.pages, unix.MADV_DONTFORK)
}

func (s *sentinel) close() {
	if s.pages != nil {
		_ = unix.Munmap(s.pages) // never fails for a whole mapping that we created
		unix.Close(s.pagemap)
		s.pages = nil
	}
}
