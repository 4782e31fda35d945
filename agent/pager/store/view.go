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

// View is what the store owes to one address space of the restored pod: the pages of the table less those that the space has
// been given or has discarded, at the addresses at which it has them now. A forked process begins with a copy of its parent's.
// What a view has become outlives the processes that have the store open, kill -9 of them included. Its methods may be called
// concurrently.
type View struct {
	store *Sealed
	id    int
	rec   int // the space from whose entries it has its pages

	// Guarded by store.mu; who changes them holds store.changing too.
	runs   []extent // in order; replaced, never changed
	event  uint64   // see Move
	own    *bitmap  // a bit an entry of rec, in a file of the view's own; nil if they are those of store.gone
	mapped []byte   // that file

	left atomic.Int64
}

// Piece is a run of pages that are adjacent in the address space and in the store.
type Piece struct {
	Start uint64 // address of the first
	Slot  pager.Slot
	Pages int
}

// View is the view of a space, the same one at each call. Of a space of which nothing is known it is an empty one, number -1,
// which stays empty.
func (s *Sealed) View(space pager.Space) *View {
	if i, ok := s.search(space); ok {
		return s.ByID(i)
	}
	return &View{store: s, id: noView}
}

// noView is the number of an empty view.
const noView = -1

// ByID is the view of that number, which may have been made by another process before this one opened the store; nil if there is
// none, as when a forked process has ended.
func (s *Sealed) ByID(id int) *View {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.views[id]
}

// search is the number of a space in the table.
func (s *Sealed) search(space pager.Space) (int, bool) {
	return slices.BinarySearchFunc(s.table.spaces, space, func(rec spaceRecord, space pager.Space) int {
		return compare(s.table.name(rec), space)
	})
}

// compare orders spaces by container and pid.
func compare(a, b pager.Space) int {
	return cmp.Or(cmp.Compare(a.Container, b.Container), cmp.Compare(a.Pid, b.Pid))
}

// ID is the number of the view in its store.
func (v *View) ID() int { return v.id }

// Left is how many pages the view still owes.
func (v *View) Left() int { return int(v.left.Load()) }

// Lookup is the slot of the page at addr, a multiple of the page size; false if the space has it already, has discarded it, or
// never had it: then it is zeros.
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

// Next is the first run of pages at or behind addr that the view owes and whose content is there, at most limit pages of it.
func (v *View) Next(addr uint64, limit int) (Piece, bool) {
	return v.search(addr, limit, v.store.Present)
}

// NextOwed is the first page at or behind addr that the view owes, whether its content is there or not.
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

// find is the first run that ends behind addr.
func (v *View) find(addr uint64) int {
	return sort.Search(len(v.runs), func(i int) bool { return v.runs[i].end() > addr })
}

// bits is the bitmap of what is gone, and the entry of its bit 0.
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

// Drop notes that the pages from addr on aren't owed any more: the space has been given them, or has discarded them. Only after
// a page was given may it be dropped. It may be called again for the same pages.
func (v *View) Drop(addr uint64, pages int) {
	v.store.changing.Lock()
	defer v.store.changing.Unlock()
	v.drop(addr, addr+uint64(pages)*pager.PageSize)
}

// DropAll is Drop of all pages.
func (v *View) DropAll() {
	v.store.changing.Lock()
	defer v.store.changing.Unlock()
	v.drop(0, math.MaxUint64)
}

// drop is Drop between two addresses. The caller holds changing.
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

// cut is the part of an extent between two addresses.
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

// Move follows mremap: the pages from one address on are at another from now on, and what was there isn't owed any more. A view
// does it once an event: event is a number that grows, and one that isn't above that of the last Move changes nothing, so that
// what a pager was doing when it was killed can be done again.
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
			// What was at the new place was dropped, and makes room.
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
