package store

import (
	"fmt"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// leafPages is how many adjacent pages share a leaf of the table. Memory comes in runs, so leaves are mostly full: a page
// costs its four bytes and little more.
const leafPages = 64

// entry is what the table knows of a page: one more than its slot, so that 0 is nothing, and 1 a page of zeros.
type entry uint32

const unknown, zero entry = 0, 1

func (e entry) slot() pager.Slot { return pager.Slot(e - 1) }

func entryOf(s pager.Slot) entry { return entry(s) + 1 }

// leaf has the entries of leafPages pages from a multiple of that on.
type leaf [leafPages]entry

// slabLeaves is how many leaves are allocated at once.
const slabLeaves = 256

// table says which page has which slot. Leaves are numbered and lie in slabs without pointers, so that the garbage collector
// has nothing to look at; those that become empty are used again.
type table struct {
	spaces map[pager.Space]*space
	slabs  []*[slabLeaves]leaf
	used   uint32   // leaves of the slabs that were ever given out
	free   []uint32 // of those, the empty ones
	limit  uint32   // leaves
}

// space is the part of the table that belongs to an address space.
type space struct {
	key    batch.SpaceKey
	leaves map[uint64]uint32 // number of a leaf by number of its first page / leafPages
	sorted []placed          // as they were when the table was last written
	memfd  sharedFile        // that has the pages too; of shared memory
}

func newTable(limit uint32) *table { return &table{spaces: map[pager.Space]*space{}, limit: limit} }

func (t *table) leaf(n uint32) *leaf { return &t.slabs[n/slabLeaves][n%slabLeaves] }

// take returns the number of an empty leaf.
func (t *table) take() (uint32, error) {
	if n := len(t.free); n > 0 {
		leaf := t.free[n-1]
		t.free = t.free[:n-1]
		return leaf, nil
	}
	if t.used == t.limit {
		return 0, fmt.Errorf("the table of pages would take more than %d MiB", int64(t.limit)*leafPages*4>>20)
	}
	if int(t.used) == len(t.slabs)*slabLeaves {
		t.slabs = append(t.slabs, new([slabLeaves]leaf))
	}
	t.used++
	return t.used - 1, nil
}

// fill calls f with the parts of leaves that make up r, and the address of the first page of each. Leaves that aren't there are
// made.
func (t *table) fill(sp *space, r pager.Run, f func(part []entry, addr uint64)) error {
	for key, end := first(r), last(r); key <= end; key++ {
		n, ok := sp.leaves[key]
		if !ok {
			var err error
			if n, err = t.take(); err != nil {
				return err
			}
			sp.leaves[key] = n
		}
		f(t.part(n, key, r))
	}
	return nil
}

// clear calls f as fill does, with the leaves that are there, in any order, and makes the pages unknown afterwards.
func (t *table) clear(sp *space, r pager.Run, f func(part []entry, addr uint64)) {
	visit := func(key uint64) {
		n, ok := sp.leaves[key]
		if !ok {
			return
		}
		part, addr := t.part(n, key, r)
		f(part, addr)
		clear(part)
		if *t.leaf(n) == (leaf{}) {
			delete(sp.leaves, key)
			t.free = append(t.free, n)
		}
	}
	low, high := first(r), last(r)
	if high-low < uint64(len(sp.leaves)) {
		for key := low; key <= high; key++ {
			visit(key)
		}
		return
	}
	for key := range sp.leaves { // a mapping of terabytes, and a few pages in it
		if low <= key && key <= high {
			visit(key)
		}
	}
}

// first and last are the keys of the leaves of a run, which isn't empty.
func first(r pager.Run) uint64 { return r.Start / pager.PageSize / leafPages }
func last(r pager.Run) uint64  { return (r.End()/pager.PageSize - 1) / leafPages }

// part is what of leaf n, which has that key, belongs to r, and where it begins.
func (t *table) part(n uint32, key uint64, r pager.Run) ([]entry, uint64) {
	from := max(r.Start/pager.PageSize, key*leafPages)
	to := min(r.End()/pager.PageSize, (key+1)*leafPages)
	return t.leaf(n)[from-key*leafPages : to-key*leafPages], from * pager.PageSize
}
