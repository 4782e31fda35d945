package store

import (
	"fmt"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// apply carries out an operation of the stream of memory. What a source that keeps to the rules of slots can't have sent is an
// error: the table and the contents would disagree.
func (s *Store) apply(op batch.Op) error {
	s.drafted = false
	switch op.Kind {
	case batch.Pages:
		return s.pages(op.Run, op.Slot, op.Content)
	case batch.Delta:
		return s.delta(op)
	case batch.Refs:
		return s.refs(op.Run, op.Slot)
	case batch.Zeros:
		if err := s.set(op.Run, func(int) pager.Slot { return pager.Zero }); err != nil {
			return err
		}
		return s.punchShared(op.Run)
	case batch.Absent:
		return s.absent(op.Run, op.Slot)
	case batch.Freed:
		s.forget(op.Run)
		return s.punchShared(op.Run)
	case batch.Ended:
		s.forget(pager.Run{Space: op.Run.Space, Pages: batch.MaxAddress / pager.PageSize})
		delete(s.table.spaces, op.Run.Space)
		return s.shared.end(op.Run.Space)
	case batch.SumIs: // a round has ended
		if err := s.check(op.Sum); err != nil || s.replaying {
			return err
		}
		return explain(s.draft(), s.dir)
	default:
		return fmt.Errorf("%w: operation %d is one of images", batch.ErrCorrupt, op.Kind)
	}
}

// pages stores the contents of a run of pages, in slots that follow one another.
func (s *Store) pages(r pager.Run, first pager.Slot, content []byte) error {
	if err := s.vacate(r, first); err != nil {
		return err
	}
	if err := s.write(first, content); err != nil {
		return err
	}
	for i := range r.Pages {
		*s.slots.hash(first + pager.Slot(i)) = s.hasher.Page(content[i*pager.PageSize : (i+1)*pager.PageSize])
	}
	if err := s.set(r, from(first)); err != nil {
		return err
	}
	return s.writeShared(r, content)
}

// delta stores a page whose content is that of another slot, or that which its own slot had, but for a patch.
func (s *Store) delta(op batch.Op) error {
	if op.Base != pager.Zero && (!s.slots.holds(op.Base) || *s.slots.hash(op.Base) == batch.Missing()) {
		return fmt.Errorf("%w: a change to slot %d, which has no content", batch.ErrCorrupt, op.Base)
	}
	if err := s.vacate(op.Run, op.Slot); err != nil {
		return err
	}
	page := s.scratch[:]
	clear(page)
	if op.Base != pager.Zero {
		if err := s.read(op.Base, page); err != nil {
			return err
		}
	}
	if err := batch.Apply(page, op.Content); err != nil {
		return err
	}
	return s.pages(op.Run, op.Slot, page)
}

// refs gives a run of pages slots whose content is there.
func (s *Store) refs(r pager.Run, first pager.Slot) error {
	for i := range r.Pages {
		if slot := first + pager.Slot(i); !s.slots.holds(slot) {
			return fmt.Errorf("%w: a reference to slot %d, which has no content", batch.ErrCorrupt, slot)
		}
	}
	if err := s.set(r, from(first)); err != nil {
		return err
	}
	return s.copyShared(r, first)
}

// absent gives a run of pages slots whose content comes after the store is sealed.
func (s *Store) absent(r pager.Run, first pager.Slot) error {
	if r.Space.Apart() {
		return fmt.Errorf("%w: pages of shared memory %s come too late", batch.ErrCorrupt, r.Space)
	}
	if err := s.vacate(r, first); err != nil {
		return err
	}
	for i := range r.Pages {
		*s.slots.hash(first + pager.Slot(i)) = batch.Missing()
	}
	return s.set(r, from(first))
}

// check compares the table with what it should add up to.
func (s *Store) check(want batch.Sum) error {
	if s.sum != want {
		return fmt.Errorf("what has arrived of the pod's memory, %d pages, isn't what its source has, %d pages: their sums differ", s.sum.Entries, want.Entries)
	}
	return nil
}

// from numbers slots from first on.
func from(first pager.Slot) func(i int) pager.Slot {
	return func(i int) pager.Slot { return first + pager.Slot(i) }
}

// vacate makes the slots from first on ready for the pages of a run: within the limit, and nobody's. Those that the pages have
// themselves may be among them.
func (s *Store) vacate(r pager.Run, first pager.Slot) error {
	end := int64(first) + int64(r.Pages)
	if end > int64(s.maxSlot())+1 {
		return &FullError{Dir: s.dir, Limit: s.limit}
	}
	s.forget(r)
	s.slots.grow(uint32(end))
	for slot := first; slot < first+pager.Slot(r.Pages); slot++ {
		if s.slots.refs.Of(slot) > 0 {
			return fmt.Errorf("%w: new content for slot %d, which %d pages have", batch.ErrCorrupt, slot, s.slots.refs.Of(slot))
		}
	}
	return nil
}

// set gives the pages of a run their slots.
func (s *Store) set(r pager.Run, slot func(i int) pager.Slot) error {
	sp := s.table.spaces[r.Space]
	if sp == nil {
		if len(s.table.spaces) == batch.MaxSpaces {
			return fmt.Errorf("%w: more than %d address spaces", batch.ErrCorrupt, batch.MaxSpaces)
		}
		memfd, err := s.shared.begin(r.Space)
		if err != nil {
			return err
		}
		sp = &space{key: s.hasher.Space(r.Space), leaves: map[uint64]uint32{}, memfd: memfd}
		s.table.spaces[r.Space] = sp
	}
	if sp.memfd != nil && s.copied+int64(r.Pages) > int64(s.maxSlot()) {
		return &FullError{Dir: s.dir, Limit: s.limit}
	}
	i := 0
	err := s.table.fill(sp, r, func(part []entry, addr uint64) {
		for j := range part {
			s.drop(sp, part[j], addr)
			part[j] = entryOf(slot(i))
			s.keep(sp, part[j], addr)
			addr += pager.PageSize
			i++
		}
	})
	if err != nil {
		return &FullError{Dir: s.dir, Limit: s.limit}
	}
	return nil
}

// forget makes the pages of a run unknown.
func (s *Store) forget(r pager.Run) {
	if sp := s.table.spaces[r.Space]; sp != nil {
		s.table.clear(sp, r, func(part []entry, addr uint64) {
			for _, e := range part {
				s.drop(sp, e, addr)
				addr += pager.PageSize
			}
		})
	}
}

// keep and drop count what an entry that comes or goes means for its slot and for the sum.
func (s *Store) keep(sp *space, e entry, addr uint64) {
	hash := s.zero
	if e != zero {
		hash = s.slots.keep(e.slot())
		if sp.memfd != nil {
			s.copied++
		}
	}
	s.sum.Add(s.hasher, sp.key, addr, hash)
}

func (s *Store) drop(sp *space, e entry, addr uint64) {
	hash := s.zero
	switch e {
	case unknown:
		return
	case zero:
	default:
		hash = s.slots.drop(e.slot())
		if sp.memfd != nil {
			s.copied--
		}
	}
	s.sum.Remove(s.hasher, sp.key, addr, hash)
}

// write and read go by system calls: on a file system that is full a write to a mapping would be a SIGBUS.
func (s *Store) write(first pager.Slot, content []byte) error {
	if _, err := s.file.WriteAt(content, int64(first)*pager.PageSize); err != nil {
		return explain(fmt.Errorf("storing pages: %w", err), s.dir)
	}
	return nil
}

func (s *Store) read(first pager.Slot, into []byte) error {
	if _, err := s.file.ReadAt(into, int64(first)*pager.PageSize); err != nil {
		return fmt.Errorf("reading back pages: %w", err)
	}
	return nil
}
