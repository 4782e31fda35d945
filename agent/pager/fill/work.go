package fill

import (
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/store"
)

const (
	// maxChunk is the most pages that are filled in at once. It bounds how long a fault waits.
	maxChunk = 32
	// punchEvery is the number of filled pages after which store memory is freed. punchLate replaces it during the [backlog]
	// period, when freeing would delay the next fault.
	punchEvery = 128
	punchLate  = 16 << 20 / pager.PageSize
)

// idle reports whether there is no background work until the next event.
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

// mayFill reports whether background filling is allowed. It is limited until the pod is known to run: filled pages take memory
// twice, which is wasted if the pod never resumes.
func (p *process) mayFill() bool {
	return p.state.Begun != 0 || p.allRestored() && p.state.Filled < uint64(p.opts.Ahead)
}

// work does one step of background work.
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

// pick chooses the space to work on. Forked children come last: most exit soon, and pages filled into them are not shared with
// their parents.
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
	if errors.Is(err, unix.ENOENT) && piece.Pages == parts() {
		// Retry to be sure that there is no mapping. It may have been in the middle of a remap, in which case the kernel now
		// returns EAGAIN.
		done, err = p.put(s, piece)
	}
	switch {
	case err == nil:
		p.state.Filled += uint64(done)
		s.limit = min(2*s.limit, maxChunk)
	case errors.Is(err, unix.EEXIST): // already filled in by a fault
		done = parts()
	case errors.Is(err, unix.ENOENT) && piece.Pages > parts(): // the end of a mapping
		s.limit = max(piece.Pages/2, 1)
	case errors.Is(err, unix.ENOENT):
		done = parts()
	case errors.Is(err, unix.EAGAIN): // an event must be read first
		p.refused = true
		p.turn++
	case errors.Is(err, unix.ENOMEM):
		p.short = time.Now().Add(outOfMemory)
	case errors.Is(err, unix.ESRCH):
		p.releaseSpace(s)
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

// put copies a piece from the store into the process. It returns the result of userfault.copy.
func (p *process) put(s *space, piece store.Piece) (int, error) {
	content := p.content[:piece.Pages*pager.PageSize]
	if err := gather(p.store, s.view, piece.Start, content); err != nil {
		return 0, err
	}
	return s.fd.copy(piece.Start, content)
}

// piece returns the pages to fill in next.
func (s *space) piece() (store.Piece, bool) {
	if piece, ok := s.first(s.near); ok {
		return piece, true
	}
	s.near = pager.Run{}
	if !s.blank {
		return nextPages(s.view, s.next, s.limit, parts())
	}
	for len(s.come) > 0 {
		if piece, ok := s.first(s.come[0]); ok {
			return piece, true
		}
		s.come = s.come[1:]
	}
	return store.Piece{}, false
}

// lacks reports whether any page of r can be filled in.
func (s *space) lacks(r pager.Run) bool {
	_, ok := s.first(r)
	return ok
}

// first returns the next pages of r to fill in.
func (s *space) first(r pager.Run) (store.Piece, bool) {
	if r.Pages == 0 {
		return store.Piece{}, false
	}
	piece, ok := nextPages(s.view, r.Start, min(s.limit, r.Pages), parts())
	return piece, ok && piece.Start < r.End()
}

// filledTo advances the cursor that piece last used to addr.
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

// filled is called when no page after the cursor can be filled in.
func (p *process) filled(s *space) {
	switch {
	case s.view.Left() == 0:
		// The kernel returns EAGAIN while an event is unread. That event may be the fork of a child that still needs these
		// pages.
		if err := s.fd.probe(1<<20, os.Getpagesize(), p.unreadable); errors.Is(err, unix.EAGAIN) {
			p.refused = true
			p.turn++
			return
		}
		p.releaseSpace(s)
	case s.blank && p.store.Absent() == 0:
		s.again() // to find pages that arrived under another address
	case s.next > 0:
		s.next = 0 // to find skipped pages
	default:
		s.blank = true // until something arrives
	}
}

// punch periodically frees store memory.
func (p *process) punch(done int) {
	p.unpunched += done
	if p.unpunched >= punchLate || p.unpunched >= punchEvery && !p.yielding {
		p.freeFilled()
	}
}

// freeFilled frees the stored pages that the pod has received. It waits until the pod runs, because the restore may have to be
// repeated before that.
func (p *process) freeFilled() {
	if p.state.Begun == 0 {
		return
	}
	p.unpunched = 0
	_ = p.store.Punch() // can fail on a full disk; harmless, since removing the store frees the space
}
