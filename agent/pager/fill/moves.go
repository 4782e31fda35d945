package fill

import (
	"fmt"

	"github.com/drover-mesh/drover/agent/pager"
)

// moved records a remapped mapping. The kernel sends two events for it (mm/mremap.c): the remap, and the unmap of the old
// range. It sends each after it has made the change and released its lock, so events from different threads may be reordered.
type moved struct {
	Start, End uint64 // the old range; 0 if the entry is unused
	To         uint64 // the new start address
	Place      int32  // index of the space
	_          int32
	Told       uint64 // number of the remap event
	Over       uint64 // number of the unmap event, or 0 until it arrives; MREMAP_DONTUNMAP sends none
}

// remapped handles a remap event for size bytes.
func (p *process) remapped(s *space, from, to, size uint64) error {
	if err := s.view.Move(from, to, int(size/pager.PageSize), p.state.Number); err != nil {
		return fmt.Errorf("following %s: %w", s.name, err)
	}
	p.state.Moves[p.state.Number%maxMoves] = moved{Start: from, End: from + size, To: to, Place: int32(s.place), Told: p.state.Number}
	s.again()
	return nil
}

// endsMove reports whether an unmap event is the second event of a remap. Another thread may already have remapped other memory
// into that range.
func (p *process) endsMove(s *space, start, end uint64) bool {
	for i := range p.state.Moves {
		m := &p.state.Moves[i]
		if m.Start == start && m.End == end && m.Place == int32(s.place) && (m.Over == 0 || m.Over == p.state.Number) {
			m.Over = p.state.Number
			return true
		}
	}
	return false
}

// unmapped drops the pages from start to end, except those that an unfinished remap has moved there. The process cannot know
// about those pages yet, so the event is a late one for the previous mapping.
func (p *process) unmapped(s *space, start, end uint64) {
	if start >= end {
		return
	}
	for _, m := range &p.state.Moves {
		behind := m.To + m.End - m.Start
		if m.Place == int32(s.place) && m.Over == 0 && p.state.Number-m.Told < maxMoves && m.To < end && start < behind {
			p.unmapped(s, start, m.To)
			p.unmapped(s, behind, end)
			return
		}
	}
	s.view.Drop(start, int((end-start)/pager.PageSize))
}
