package fill

import (
	"fmt"

	"github.com/drover-mesh/drover/agent/pager"
)

// moved is a mapping that a process has moved. The kernel tells of that twice (mm/mremap.c): of the move, and that nothing is at the old place any
// more. It tells of all such things only when it has done them, and let go of its lock: so the messages of two threads may overtake each other.
type moved struct {
	Start, End uint64 // of the old place. 0: none
	To         uint64 // the new one
	Place      int32  // of the space
	_          int32
	Told       uint64 // number of the first message
	Over       uint64 // number of the second, 0 until it has come. With MREMAP_DONTUNMAP it never does
}

// remapped follows a move of so many bytes.
func (p *process) remapped(s *space, from, to, size uint64) error {
	if err := s.view.Move(from, to, int(size/pager.PageSize), p.state.Number); err != nil {
		return fmt.Errorf("following %s: %w", s.name, err)
	}
	p.state.Moves[p.state.Number%maxMoves] = moved{Start: from, End: from + size, To: to, Place: int32(s.place), Told: p.state.Number}
	s.again()
	return nil
}

// endsMove says whether that something was unmapped is the second message of a move. By then another thread may have moved something to there.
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

// unmapped forgets the pages between two addresses, but for those that a move has brought which isn't over. Nobody knows yet that they are there, so
// this is late news of what was there before.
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
