package store

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/drover-mesh/drover/agent/pager"
)

// layout converts the table, which has the given number of entries, to its file format. It reuses the arrays of l.
func (t *table) layout(l *layout, entries uint64) error {
	if entries > math.MaxUint32 {
		return errors.New("the table has more than 4 G entries")
	}
	l.header = &header{Magic: magic, Version: version}
	l.spaces, l.extents, l.entries, l.names = l.spaces[:0], l.extents[:0], l.entries[:0], l.names[:0]
	if cap(l.entries) < int(entries) { // with spare capacity for later rounds
		l.entries = make([]pager.Slot, 0, entries+entries/64)
	}
	for _, s := range slices.SortedFunc(maps.Keys(t.spaces), compare) {
		rec := spaceRecord{
			Pid: int64(s.Pid), Name: uint32(len(l.names)), NameLen: uint32(len(s.Container)),
			FirstExtent: uint32(len(l.extents)), FirstEntry: uint32(len(l.entries)),
		}
		for _, p := range t.spaces[s].inOrder() {
			l.add(t.leaf(p.leaf), p.key*leafPages*pager.PageSize, int(rec.FirstExtent))
		}
		rec.Extents, rec.Entries = uint32(len(l.extents))-rec.FirstExtent, uint32(len(l.entries))-rec.FirstEntry
		l.spaces, l.names = append(l.spaces, rec), append(l.names, s.Container...)
	}
	h := l.header
	h.Spaces, h.Extents, h.Entries, h.Names = uint32(len(l.spaces)), uint32(len(l.extents)), uint32(len(l.entries)), uint32(len(l.names))
	return nil
}

// placed is a leaf and its key.
type placed struct {
	key  uint64
	leaf uint32
}

// inOrder returns the leaves of a space sorted by key. The result is cached, because it rarely changes between rounds.
func (sp *space) inOrder() []placed {
	differs := func(p placed) bool { n, there := sp.leaves[p.key]; return !there || n != p.leaf }
	if len(sp.sorted) == len(sp.leaves) && !slices.ContainsFunc(sp.sorted, differs) {
		return sp.sorted
	}
	sp.sorted = sp.sorted[:0]
	for key, n := range sp.leaves {
		sp.sorted = append(sp.sorted, placed{key, n})
	}
	slices.SortFunc(sp.sorted, func(a, b placed) int { return cmp.Compare(a.key, b.key) })
	return sp.sorted
}

// add appends the pages of the leaf at addr. first is the index of its space's first extent.
func (l *layout) add(from *leaf, addr uint64, first int) {
	for i := 0; i < leafPages; i++ {
		if from[i] == unknown {
			continue
		}
		start, entries := i, l.entries
		for ; i < leafPages && from[i] != unknown; i++ {
			entries = append(entries, from[i].slot())
		}
		l.entries = entries
		e := extent{Start: addr + uint64(start)*pager.PageSize, Pages: uint32(i - start), First: uint32(len(l.entries) - (i - start))}
		if n := len(l.extents); n > first && l.extents[n-1].end() == e.Start {
			l.extents[n-1].Pages += e.Pages
		} else {
			l.extents = append(l.extents, e)
		}
	}
}
