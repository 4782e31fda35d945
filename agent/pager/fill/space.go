package fill

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/store"
)

// space is an address space in which pages are missing.
type space struct {
	place int // in the state
	fd    userfault
	view  *store.View
	name  pager.Space // of the process that was restored, also for those that it has forked
	child bool        // it was forked since

	next  uint64      // address behind what was filled in last
	near  pager.Run   // what is around the page that was last asked for: it comes first
	limit int         // pages that are filled in at once
	blank bool        // nothing of what is missing is in the store, but for what has come
	come  []pager.Run // what has arrived since
	known uint64      // address up to which it is known which pages are lazy
	asks  int         // of how many that is asked next
}

// adopt serves a space from now on. What it is stands in the state when it returns.
func (p *process) adopt(fd int, v *store.View, born uint64) error {
	for i := range p.state.Spaces {
		at := &p.state.Spaces[i]
		if at.Used != 0 {
			continue
		}
		at.Fd, at.View, at.Born = int32(fd), int32(v.ID()), born
		at.Used = 1
		return p.serve(i)
	}
	return fmt.Errorf("more than %d processes lack memory at a time", maxSpaces)
}

// serve begins to serve the space at that place of the state.
func (p *process) serve(i int) error {
	at := &p.state.Spaces[i]
	v := p.store.View(pager.Space{})
	if at.View >= 0 {
		if v = p.store.ByID(int(at.View)); v == nil { // it was about to be buried
			at.Used = 0
			_ = unix.Close(int(at.Fd))
			return nil
		}
	}
	s := &space{place: i, fd: userfault(at.Fd), view: v, name: v.Space(), child: at.Born != 0, limit: maxChunk}
	p.spaces[i], p.top = s, max(p.top, i+1)
	return p.watch(int(at.Fd), func() { p.hear(s) })
}

// resume goes on where the pager before was killed: the last message is done, again or for the first time; then all who wait are
// woken, as nobody knows what was read of them and not answered.
func (p *process) resume() error {
	for i := range p.state.Spaces {
		if p.state.Spaces[i].Used == 0 {
			continue
		}
		if err := p.serve(i); err != nil {
			return err
		}
	}
	if p.state.Mail.Event != 0 {
		if s := p.spaces[p.state.From]; s != nil {
			if err := p.do(s); err != nil {
				return err
			}
		}
		p.state.Mail.Event = 0
	}
	if err := p.endOrphans(); err != nil {
		return err
	}
	for _, s := range p.all() {
		if s == nil {
			continue
		}
		if err := s.fd.wakeAll(); err != nil {
			return fmt.Errorf("waking who waits in %s: %w", s.name, err)
		}
	}
	return nil
}

// endOrphans ends views of forks that were made for a child which was then served by another, or had ended.
func (p *process) endOrphans() error {
	for _, v := range p.store.Forked() {
		if !slices.ContainsFunc(p.all(), func(s *space) bool { return s != nil && s.view == v }) {
			if err := v.End(); err != nil {
				return err
			}
		}
	}
	return nil
}

// all are the places in which there are spaces, or were.
func (p *process) all() []*space { return p.spaces[:p.top] }

// roomWithin is how long to wait for room where the store is. Other pods get their memory from there, too, and give room back.
const roomWithin = 30 * time.Second

// hear reads what the kernel says of a space, and does it. While there is no room for another space nothing is read: who forks
// waits.
func (p *process) hear(s *space) {
	if p.failed != "" { // or the same would be told again and again
		p.unwatch(int(s.fd))
		return
	}
	if p.crowded {
		return
	}
	for range 64 {
		p.state.From = int32(s.place)
		p.state.Number++
		some, err := s.fd.read(&p.state.Mail)
		if err != nil {
			p.fail(fmt.Errorf("reading events of %s: %w", s.name, err))
		}
		if err != nil || !some {
			return
		}
		fork := p.state.Mail.Event == eventFork
		err = p.do(s)
		for began := time.Now(); errors.Is(err, unix.ENOSPC) && time.Since(began) < roomWithin; err = p.do(s) {
			p.giveBack()
			time.Sleep(outOfMemory)
		}
		if err != nil {
			p.fail(err)
			return
		}
		p.state.Mail.Event = 0
		p.state.Quick = 0
		if fork && p.full() || p.spaces[s.place] != s {
			return
		}
	}
}

// do does what is in the mailbox. It may have been done before.
func (p *process) do(s *space) error {
	m := &p.state.Mail
	switch m.Event {
	case eventFault:
		p.state.Faults++
		p.backlog.faulted = time.Now()
		p.answer(s, m.Args[1]&^uint64(pager.PageSize-1))
		return nil
	case eventFork:
		return p.forked(s, int(int32(m.Args[0])))
	case eventRemap:
		if err := p.remapped(s, m.Args[0], m.Args[1], m.Args[2]); err != nil {
			return err
		}
	case eventUnmap:
		if p.endsMove(s, m.Args[0], m.Args[1]) {
			return nil
		}
		p.unmapped(s, m.Args[0], m.Args[1])
	case eventRemove:
		s.view.Drop(m.Args[0], int((m.Args[1]-m.Args[0])/pager.PageSize))
	default:
		return fmt.Errorf("the kernel tells of an event %#x in %s, which is unknown", m.Event, s.name)
	}
	p.recheck()
	return nil
}

// again lets a space be filled in from its beginning: something has moved to where it was done already.
func (s *space) again() { s.next, s.blank, s.come = 0, false, nil }

// forked serves the child that a process has forked: what its parent lacked at that moment it lacks too. The kernel hands over
// its userfaultfd with the event.
func (p *process) forked(parent *space, fd int) error {
	for i := range p.state.Spaces {
		if at := &p.state.Spaces[i]; at.Used != 0 && at.Born == p.state.Number {
			return nil // that was done
		}
	}
	v, err := parent.view.Fork()
	if err != nil {
		return err
	}
	if err := p.adopt(fd, v, p.state.Number); err != nil {
		return err
	}
	p.mourn(2)
	return nil
}

// mourn looks at the next n spaces, and buries those whose process has ended: nobody tells of that.
func (p *process) mourn(n int) {
	for looked := 0; looked < p.top && n > 0; looked++ {
		p.checked = (p.checked + 1) % p.top
		if s := p.spaces[p.checked]; s != nil {
			n--
			if err := s.fd.probe(1<<20, pager.PageSize, p.unreadable); errors.Is(err, unix.ESRCH) {
				p.bury(s)
			}
		}
	}
}

// full says whether there is no place for another space; it looks for such whose process has ended. It sets crowded.
func (p *process) full() bool {
	free := func() bool { return p.top < maxSpaces || slices.Contains(p.all(), nil) }
	if !free() {
		p.mourn(p.top)
	}
	p.crowded = !free()
	return p.crowded
}

// bury lets go of a space: its process has ended, or nothing is missing there.
func (p *process) bury(s *space) {
	if err := s.view.End(); err != nil {
		p.fail(fmt.Errorf("forgetting %s: %w", s.name, err))
		return
	}
	for i := range p.state.Moves {
		if p.state.Moves[i].Place == int32(s.place) {
			p.state.Moves[i] = moved{}
		}
	}
	p.state.Spaces[s.place].Used = 0
	p.spaces[s.place] = nil
	for p.top > 0 && p.spaces[p.top-1] == nil {
		p.top--
	}
	p.forget(int(s.fd))
	p.crowded = false
	p.owed = without(p.owed, func(o owed) bool { return o.space == s })
	p.waiting = without(p.waiting, func(w waiting) bool { return w.space == s })
}
