package fill

import (
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/store"
)

const (
	// maxChunk is how many pages are filled in at once: so long a fault may have to wait.
	maxChunk = 32
	// punchEvery is after how many pages memory of the store is given back; punchLate is that while the pod has a [backlog], whose next fault would wait for it.
	punchEvery = 128
	punchLate  = 16 << 20 / pager.PageSize
)

// idle says whether there is nothing to do before something happens.
func (p *process) idle() bool {
	if p.store == nil {
		return true
	}
	for _, s := range p.all() {
		if s != nil && p.busy(s) {
			return false
		}
	}
	return true
}

func (p *process) busy(s *space) bool {
	if p.allRestored() && s.known != allKnown {
		return true
	}
	return p.mayFill() && (s.near.Pages > 0 || !p.yielding && (!s.blank || len(s.come) > 0))
}

// mayFill says whether to fill in what nobody has asked for. Before the pod is known to run only so much: should it never run, the memory was
// taken twice for nothing.
func (p *process) mayFill() bool {
	return p.state.Begun != 0 || p.allRestored() && p.state.Filled < uint64(p.opts.Ahead)
}

// work does one piece of what nobody waits for.
func (p *process) work() {
	p.refused, p.yielding = false, p.backlog.pressing(p.state.Begun != 0)
	if p.store == nil || time.Now().Before(p.short) {
		return
	}
	switch s := p.pick(); {
	case s == nil:
	case s.known != allKnown && p.allRestored():
		p.check(s)
	case p.yielding && !s.lacks(s.near):
		s.near = pager.Run{}
	default:
		p.fill(s)
	}
}

// pick chooses where to work. Children that were forked since come last: most end soon, and what they are given they don't share
// with their parents any more.
func (p *process) pick() *space {
	for _, child := range []bool{false, true} {
		for range p.top {
			p.turn %= p.top
			if s := p.spaces[p.turn]; s != nil && s.child == child && p.busy(s) {
				return s
			}
			p.turn++
		}
	}
	return nil
}

// fill fills in the next pages of a space.
func (p *process) fill(s *space) {
	piece, ok := s.piece()
	if !ok {
		p.filled(s)
		return
	}
	done, err := p.put(s, piece)
	if errors.Is(err, unix.ENOENT) && piece.Pages == 1 {
		// Again: now it is sure that there is no mapping. In the first attempt it may just have been on its way elsewhere, of which
		// the kernel tells then: EAGAIN.
		done, err = p.put(s, piece)
	}
	switch {
	case err == nil:
		p.state.Filled += uint64(done)
		s.limit = min(2*s.limit, maxChunk)
	case errors.Is(err, unix.EEXIST): // somebody was answered
		done = 1
	case errors.Is(err, unix.ENOENT) && piece.Pages > 1: // the end of a mapping
		s.limit = max(piece.Pages/2, 1)
	case errors.Is(err, unix.ENOENT):
		done = 1
	case errors.Is(err, unix.EAGAIN): // an event is to be read first
		p.refused = true
		p.turn++
	case errors.Is(err, unix.ENOMEM):
		p.short = time.Now().Add(outOfMemory)
	case errors.Is(err, unix.ESRCH):
		p.bury(s)
		return
	default:
		p.fail(fmt.Errorf("putting pages from %#x on into %s: %w", piece.Start, s.name, err))
	}
	if done > 0 {
		s.view.Drop(piece.Start, done)
		s.filledTo(piece.Start + uint64(done)*pager.PageSize)
		p.punch(done)
	}
}

// put copies a piece from the store to where it belongs. The result is that of userfault.copy.
func (p *process) put(s *space, piece store.Piece) (int, error) {
	content := p.content[:piece.Pages*pager.PageSize]
	if err := p.store.Read(piece.Slot, content); err != nil {
		return 0, err
	}
	return s.fd.copy(piece.Start, content)
}

// piece is what is filled in next.
func (s *space) piece() (store.Piece, bool) {
	if piece, ok := s.first(s.near); ok {
		return piece, true
	}
	s.near = pager.Run{}
	if !s.blank {
		return s.view.Next(s.next, s.limit)
	}
	for len(s.come) > 0 {
		if piece, ok := s.first(s.come[0]); ok {
			return piece, true
		}
		s.come = s.come[1:]
	}
	return store.Piece{}, false
}

// lacks says whether something of a run can be filled in.
func (s *space) lacks(r pager.Run) bool {
	_, ok := s.first(r)
	return ok
}

// first is what of a run is filled in next.
func (s *space) first(r pager.Run) (store.Piece, bool) {
	if r.Pages == 0 {
		return store.Piece{}, false
	}
	piece, ok := s.view.Next(r.Start, min(s.limit, r.Pages))
	return piece, ok && piece.Start < r.End()
}

// filledTo notes that all before an address is done of what piece has given.
func (s *space) filledTo(addr uint64) {
	var r *pager.Run
	switch {
	case s.near.Pages > 0:
		r = &s.near
	case !s.blank:
		s.next = addr
		return
	default:
		r = &s.come[0]
	}
	r.Start, r.Pages = addr, max(int(int64(r.End()-addr)/pager.PageSize), 0)
}

// filled is called when nothing more of a space can be filled in behind what was done last.
func (p *process) filled(s *space) {
	switch {
	case s.view.Left() == 0:
		// While an event is to be read the kernel refuses: it may be of a child that lacks what this one has got meanwhile.
		if err := s.fd.probe(1<<20, pager.PageSize, p.unreadable); errors.Is(err, unix.EAGAIN) {
			p.refused = true
			p.turn++
			return
		}
		p.bury(s)
	case s.blank && p.store.Absent() == 0:
		s.again() // what has arrived elsewhere than where it was missing
	case s.next > 0:
		s.next = 0 // what was left out
	default:
		s.blank = true // until something arrives
	}
}

// punch gives memory of the store back now and then.
func (p *process) punch(done int) {
	p.unpunched += done
	if p.unpunched >= punchLate || p.unpunched >= punchEvery && !p.yielding {
		p.giveBack()
	}
}

// giveBack frees in the store what the pod has got, once that runs: until then it may have to be restored again.
func (p *process) giveBack() {
	if p.state.Begun == 0 {
		return
	}
	p.unpunched = 0
	_ = p.store.Punch() // a full disk may have no room for a hole: that is freed with the store, and no reason to give the pod up
}
