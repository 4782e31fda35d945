package store

import (
	"slices"
	"sort"

	"github.com/drover-mesh/drover/agent/pager"
)

// Missing returns the first run of at most limit pages without content, in table order starting at entry from. Addresses are
// those at the time of sealing. next is the entry after the run. Unless all is set, Missing skips pages that the restored
// process no longer needs, although a forked child may still need them.
func (s *Sealed) Missing(from uint32, limit int, all bool) (run pager.Run, next uint32, ok bool) {
	wanted := func(entry uint32) bool {
		return !s.Present(s.table.entries[entry]) && (all || !s.gone.get(entry))
	}
	for _, rec := range s.table.spaces {
		if from >= rec.FirstEntry+rec.Entries {
			continue
		}
		extents := s.table.extentsOf(rec)
		at := sort.Search(len(extents), func(i int) bool { return extents[i].First+extents[i].Pages > from })
		for _, e := range extents[at:] {
			entry, end := max(from, e.First), e.First+e.Pages
			for entry < end && !wanted(entry) {
				entry++
			}
			if entry == end {
				continue
			}
			last := entry + 1
			for last < end && int(last-entry) < limit && wanted(last) {
				last++
			}
			start := e.Start + uint64(entry-e.First)*pager.PageSize
			return pager.Run{Space: s.table.name(rec), Start: start, Pages: int(last - entry)}, last, true
		}
	}
	return pager.Run{}, 0, false
}

// Origin returns the first table entry that refers to slot, for use as the start of Missing.
func (s *Sealed) Origin(slot pager.Slot) (entry uint32, ok bool) {
	i := slices.Index(s.table.entries, slot)
	return uint32(max(i, 0)), i >= 0
}
