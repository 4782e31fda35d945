package send

import (
	"slices"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// none is the slot of a page that isn't there.
const none = ^pager.Slot(0)

// leafPages is how many pages a leaf has: 1 MiB.
const leafPages = 256

// leaf is what is known of 1 MiB of a space.
type leaf struct {
	slots   [leafPages]pager.Slot
	changed [leafPages / 64]uint64 // a bit a page: it has, since it was first sent
}

// space is the table of one space: its leaves, in order.
type space struct {
	key    batch.SpaceKey
	bases  []uint64 // number of the first page of each leaf, over leafPages
	leaves []*leaf
}

// at returns the leaf that has the page, and the page's place in it. It is nil if nothing of it is known.
func (s *space) at(page uint64) (*leaf, int) {
	base := page / leafPages
	if i, found := s.search(base); found {
		return s.leaves[i], int(page % leafPages)
	}
	return nil, int(page % leafPages)
}

// make returns the leaf that has the page.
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

// search looks at the end first, where a space grows.
func (s *space) search(base uint64) (int, bool) {
	if n := len(s.bases); n > 0 && s.bases[n-1] < base {
		return n, false
	}
	return slices.BinarySearch(s.bases, base)
}

// sweep calls each for the known pages from first to the one before end, in order, and forgets leaves that are empty then. each
// returns the slot that the page has from now on.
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
