package store

import (
	"fmt"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// leafPages is the number of adjacent pages in a leaf of the table. Memory is mostly contiguous, so most leaves are full and a
// page costs little more than four bytes.
const leafPages = 64

// entry is a page's slot plus one, so that 0 means unknown and 1 means a zero page.
type entry uint32

const unknown, zero entry = 0, 1

func (e entry) slot() pager.Slot { return pager.Slot(e - 1) }

func entryOf(s pager.Slot) entry { return entry(s) + 1 }

// leaf holds the entries of an aligned block of leafPages pages.
type leaf [leafPages]entry

// slabLeaves is how many leaves are allocated at once.
const slabLeaves = 256

// table maps pages to slots. Leaves are numbered and stored in pointer-free slabs, which the garbage collector does not scan.
// Empty leaves are reused.
type table struct {
	spaces map[pager.Space]*space
	slabs  []*[slabLeaves]leaf
	used   uint32   // number of leaves ever allocated from the slabs
	free   []uint32 // allocated leaves that are empty
	limit  uint32   // leaves
}

// space is the part of the table that belongs to an address space.
type space struct {
	key    batch.SpaceKey
	leaves map[uint64]uint32 // leaf numbers, keyed by page number / leafPages
	sorted []placed          // the leaves when the table was last written
	memfd  sharedFile        // for shared memory, the file that also receives the pages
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

// fill calls f with each part of a leaf that r covers and the address of its first page. It creates missing leaves.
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

// clear calls f like fill, but only for existing leaves and in any order. It then marks the pages unknown.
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
	for key := range sp.leaves { // for a sparse mapping of terabytes
		if low <= key && key <= high {
			visit(key)
		}
	}
}

// first and last return the keys of the first and last leaf of a non-empty run.
func first(r pager.Run) uint64 { return r.Start / pager.PageSize / leafPages }
func last(r pager.Run) uint64  { return (r.End()/pager.PageSize - 1) / leafPages }

// part returns the entries that r covers in leaf n, which has the given key, and the address of the first.
func (t *table) part(n uint32, key uint64, r pager.Run) ([]entry, uint64) {
	from := max(r.Start/pager.PageSize, key*leafPages)
	to := min(r.End()/pager.PageSize, (key+1)*leafPages)
	return t.leaf(n)[from-key*leafPages : to-key*leafPages], from * pager.PageSize
}
