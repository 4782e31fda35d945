package store

import (
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
)

// countOwed adds a reference to the slot of each pending page of the view. The caller holds changing.
func (v *View) countOwed(refs *pager.Counts) {
	gone, base := v.bits()
	for _, r := range v.runs {
		for i, slot := range v.store.table.entries[r.First : r.First+r.Pages] {
			if !gone.get(r.First + uint32(i) - base) {
				refs.Add(slot)
			}
		}
	}
}

// count builds the reference counts on first use and collects the unreferenced slots. The caller holds changing.
func (s *Sealed) count() {
	if s.refs != nil {
		return
	}
	slots := pager.Slot(s.table.header.Slots)
	s.refs = &pager.Counts{}
	s.refs.Grow(int(slots))
	for _, v := range s.views {
		v.countOwed(s.refs)
	}
	for slot := range slots {
		if s.refs.Of(slot) == 0 {
			s.idle = append(s.idle, slot)
		}
	}
}

// release drops a reference to a slot, if the counts have been built. The caller holds changing.
func (s *Sealed) release(slot pager.Slot) {
	if s.refs != nil && s.refs.Drop(slot) {
		s.idle = append(s.idle, slot)
	}
}

// Punch frees the content that no view needs any more. It may be called at any time; calling it more often trades system calls
// for memory. The first call takes about 5 ms per GiB.
func (s *Sealed) Punch() error {
	s.changing.Lock()
	s.count()
	idle := s.idle
	s.idle = nil
	s.changing.Unlock()
	slices.Sort(idle)
	for len(idle) > 0 {
		n := 1
		for n < len(idle) && idle[n] == idle[n-1]+1 {
			n++
		}
		const mode = unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE
		err := unix.Fallocate(int(s.file.Fd()), mode, int64(idle[0])*pager.PageSize, int64(n)*pager.PageSize)
		if err == unix.EOPNOTSUPP {
			return nil // the space is freed when the store is removed
		}
		if err != nil && err != unix.EINTR {
			return fmt.Errorf("giving back pages of the store: %w", err)
		}
		if err == nil {
			idle = idle[n:]
		}
	}
	return nil
}
