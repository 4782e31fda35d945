package store

import (
	"fmt"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// apply applies one operation of the memory stream. An operation that breaks the rules for slots is an error, because the table
// and the contents would no longer match.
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

// pages stores the content of a run of pages in consecutive slots.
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

// delta stores a page that is encoded as a patch against a base slot, which may be its own.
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

// refs points a run of pages to slots that already have content.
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

// absent points a run of pages to slots whose content arrives after the store is sealed.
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

// check compares the table's sum with the source's.
func (s *Store) check(want batch.Sum) error {
	if s.sum != want {
		return fmt.Errorf("what has arrived of the pod's memory, %d pages, isn't what its source has, %d pages: their sums differ", s.sum.Entries, want.Entries)
	}
	return nil
}

// from returns a function that yields consecutive slots, starting at first.
func from(first pager.Slot) func(i int) pager.Slot {
	return func(i int) pager.Slot { return first + pager.Slot(i) }
}

// vacate prepares the slots starting at first for the pages of r. They must be within the limit, and no page outside r may
// refer to them.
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

// set assigns slots to the pages of r.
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

// forget removes the pages of r from the table.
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

// keep and drop update the slot's reference count and the sum when an entry is added or removed.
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

// write and read use system calls, because a write through a mapping raises SIGBUS on a full file system.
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
