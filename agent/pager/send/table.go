package send

import (
	"slices"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// none is the slot of a missing page.
const none = ^pager.Slot(0)

// leafPages is how many pages a leaf has: 1 MiB.
const leafPages = 256

// leaf is the table for 1 MiB of a space.
type leaf struct {
	slots   [leafPages]pager.Slot
	changed [leafPages / 64]uint64 // one bit per page, set if it has changed since it was first sent
}

// space is the table of one space: its leaves, in order.
type space struct {
	key    batch.SpaceKey
	bases  []uint64 // for each leaf, the number of its first page / leafPages
	leaves []*leaf
}

// at returns the leaf that holds page, or nil if there is none, and the page's index in it.
func (s *space) at(page uint64) (*leaf, int) {
	base := page / leafPages
	if i, found := s.search(base); found {
		return s.leaves[i], int(page % leafPages)
	}
	return nil, int(page % leafPages)
}

// make returns the leaf that holds page, creating it if needed.
func (s *space) make(page uint64) *leaf {
	base := page / leafPages
	i, found := s.search(base)
	if found {
		return s.leaves[i]
	}
	l := &leaf{}
	for i := range l.slots {
		l.slots[i] = none
	}
	s.bases, s.leaves = slices.Insert(s.bases, i, base), slices.Insert(s.leaves, i, l)
	return l
}

// search finds the leaf for base. It checks the end first, because that is where a space usually grows.
func (s *space) search(base uint64) (int, bool) {
	if n := len(s.bases); n > 0 && s.bases[n-1] < base {
		return n, false
	}
	return slices.BinarySearch(s.bases, base)
}

// sweep calls each for the known pages in [first, end), in order, and removes leaves that become empty. each returns the page's
// new slot.
func (s *space) sweep(first, end uint64, each func(page uint64, x pager.Slot) (pager.Slot, error)) error {
	from, _ := s.search(first / leafPages)
	to := from
	for to < len(s.bases) && s.bases[to]*leafPages < end {
		to++
	}
	kept := from
	for i := from; i < to; i++ {
		l, empty := s.leaves[i], true
		for j := range l.slots {
			page := s.bases[i]*leafPages + uint64(j)
			if l.slots[j] != none && page >= first && page < end {
				var err error
				if l.slots[j], err = each(page, l.slots[j]); err != nil {
					return err
				}
			}
			empty = empty && l.slots[j] == none
		}
		if !empty {
			s.bases[kept], s.leaves[kept] = s.bases[i], l
			kept++
		}
	}
	s.bases, s.leaves = slices.Delete(s.bases, kept, to), slices.Delete(s.leaves, kept, to)
	return nil
}
