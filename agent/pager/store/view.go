package store

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sort"
	"sync/atomic"

	"github.com/drover-mesh/drover/agent/pager"
)

// View tracks the pending pages of one address space of the restored pod, at their current addresses. A page of the table is
// pending (owed) until the process receives or discards it. A forked process starts with a copy of its parent's view. Views are
// kept in files and survive kill -9 of the processes that have the store open. A View is safe for concurrent use.
type View struct {
	store *Sealed
	id    int
	rec   int // index of the table's space that the pages come from

	// Guarded by store.mu; writers also hold store.changing.
	runs   []extent // sorted; replaced but never modified
	event  uint64   // see Move
	own    *bitmap  // one bit per entry of rec, in the view's own file; nil if the view uses store.gone
	mapped []byte   // that file

	left atomic.Int64
}

// Piece is a run of pages that is contiguous both in the address space and in the store.
type Piece struct {
	Start uint64 // address of the first page
	Slot  pager.Slot
	Pages int
}

// View returns the view of a space, the same one on every call. For an unknown space it returns an empty view with ID -1.
func (s *Sealed) View(space pager.Space) *View {
	if i, ok := s.search(space); ok {
		return s.ByID(i)
	}
	return &View{store: s, id: noView}
}

// noView is the ID of an empty view.
const noView = -1

// ByID returns the view with that ID, including one that another process created before this one opened the store. It returns
// nil if there is none, for example after a forked process has exited.
func (s *Sealed) ByID(id int) *View {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.views[id]
}

// search returns the index of a space in the table.
func (s *Sealed) search(space pager.Space) (int, bool) {
	return slices.BinarySearchFunc(s.table.spaces, space, func(rec spaceRecord, space pager.Space) int {
		return compare(s.table.name(rec), space)
	})
}

// compare orders spaces by container and pid.
func compare(a, b pager.Space) int {
	return cmp.Or(cmp.Compare(a.Container, b.Container), cmp.Compare(a.Pid, b.Pid))
}

// ID returns the view's ID in its store.
func (v *View) ID() int { return v.id }

// Left returns the number of pending pages.
func (v *View) Left() int { return int(v.left.Load()) }

// Lookup returns the slot of the pending page at the page-aligned addr. It returns false if the process already has the page,
// has discarded it or never had it; a fault there gets zeros.
func (v *View) Lookup(addr uint64) (pager.Slot, bool) {
	v.store.mu.RLock()
	defer v.store.mu.RUnlock()
	i := v.find(addr)
	if i == len(v.runs) || v.runs[i].Start > addr {
		return pager.Zero, false
	}
	entry := v.runs[i].First + uint32((addr-v.runs[i].Start)/pager.PageSize)
	if v.isGone(entry) {
		return pager.Zero, false
	}
	return v.store.table.entries[entry], true
}

// Next returns the first run of at most limit pending pages at or after addr whose content is present.
func (v *View) Next(addr uint64, limit int) (Piece, bool) {
	return v.search(addr, limit, v.store.Present)
}

// NextOwed returns the first pending page at or after addr, whether or not its content is present.
func (v *View) NextOwed(addr uint64) (uint64, bool) {
	piece, ok := v.search(addr, 1, func(pager.Slot) bool { return true })
	return piece.Start, ok
}

func (v *View) search(addr uint64, limit int, pick func(pager.Slot) bool) (Piece, bool) {
	v.store.mu.RLock()
	defer v.store.mu.RUnlock()
	wanted := func(entry uint32) bool {
		return !v.isGone(entry) && pick(v.store.table.entries[entry])
	}
	for _, r := range v.runs[v.find(addr):] {
		var i uint32
		if addr > r.Start {
			i = uint32((addr - r.Start) / pager.PageSize)
		}
		for i < r.Pages && !wanted(r.First+i) {
			i++
		}
		if i == r.Pages {
			continue
		}
		slots := v.store.table.entries[r.First+i : r.First+r.Pages]
		n := 1
		for n < min(limit, len(slots)) && slots[n] == slots[n-1]+1 && wanted(r.First+i+uint32(n)) {
			n++
		}
		return Piece{Start: r.Start + uint64(i)*pager.PageSize, Slot: slots[0], Pages: n}, true
	}
	return Piece{}, false
}

// find returns the index of the first run that ends after addr.
func (v *View) find(addr uint64) int {
	return sort.Search(len(v.runs), func(i int) bool { return v.runs[i].end() > addr })
}

// bits returns the bitmap of pages that are no longer pending, and the entry that its bit 0 stands for.
func (v *View) bits() (*bitmap, uint32) {
	if v.own != nil {
		return v.own, v.record().FirstEntry
	}
	return v.store.gone, 0
}

func (v *View) record() spaceRecord { return v.store.table.spaces[v.rec] }

func (v *View) isGone(entry uint32) bool {
	b, base := v.bits()
	return b.get(entry - base)
}

// Drop marks pages starting at addr as no longer pending, because the process has received or discarded them. Call it only
// after the pages are installed. It is idempotent.
func (v *View) Drop(addr uint64, pages int) {
	v.store.changing.Lock()
	defer v.store.changing.Unlock()
	v.drop(addr, addr+uint64(pages)*pager.PageSize)
}

// DropAll drops all pages.
func (v *View) DropAll() {
	v.store.changing.Lock()
	defer v.store.changing.Unlock()
	v.drop(0, math.MaxUint64)
}

// drop drops the pages in [from, to). The caller holds changing.
func (v *View) drop(from, to uint64) {
	s := v.store
	b, base := v.bits()
	for _, r := range v.runs[v.find(from):] {
		if r.Start >= to {
			break
		}
		r = r.cut(from, to)
		for entry := r.First; entry < r.First+r.Pages; entry++ {
			if b.set(entry - base) {
				v.left.Add(-1)
				s.release(s.table.entries[entry])
			}
		}
	}
}

// cut returns the part of e in [from, to).
func (e extent) cut(from, to uint64) extent {
	if from > e.Start {
		skip := uint32((min(from, e.end()) - e.Start) / pager.PageSize)
		e.Start, e.First, e.Pages = e.Start+uint64(skip)*pager.PageSize, e.First+skip, e.Pages-skip
	}
	if to < e.end() {
		e.Pages = uint32((max(to, e.Start) - e.Start) / pager.PageSize)
	}
	return e
}

// Move applies an mremap: it moves pages to a new address and drops the pages that were there. event must increase with each
// call. Move ignores an event that is not greater than the last, so a restarted pager can safely replay it.
func (v *View) Move(from, to uint64, pages int, event uint64) error {
	s, size := v.store, uint64(pages)*pager.PageSize
	s.changing.Lock()
	defer s.changing.Unlock()
	if event <= v.event || v.id == noView {
		return nil
	}
	v.drop(to, to+size)
	var runs []extent
	for _, r := range v.runs {
		moved := r.cut(from, from+size)
		moved.Start += to - from
		runs = append(runs, moved)
		for _, rest := range []extent{r.cut(0, from), r.cut(from+size, math.MaxUint64)} {
			// Cut out the destination range, whose pages were dropped above.
			runs = append(runs, rest.cut(0, to), rest.cut(to+size, math.MaxUint64))
		}
	}
	runs = slices.DeleteFunc(runs, func(e extent) bool { return e.Pages == 0 })
	slices.SortFunc(runs, func(a, b extent) int { return cmp.Compare(a.Start, b.Start) })
	if err := v.save(v, runs, event); err != nil {
		return fmt.Errorf("following a mapping from %#x to %#x: %w", from, to, err)
	}
	return nil
}
