package fill

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/store"
)

// space is an address space in which pages are missing.
type space struct {
	place int // index in shared.Spaces
	fd    userfault
	view  *store.View
	name  pager.Space // of the restored process; its forked children use the same name
	child bool        // forked after the restore

	next  uint64      // address after the last filled page
	near  pager.Run   // the block around the last fault, which is filled first
	limit int         // pages to fill in at once
	blank bool        // the store has none of the missing pages, except those in come
	come  []pager.Run // pages that have arrived since
	known uint64      // pages below this address have been checked for a lazy mapping
	asks  int         // number of pages in the next probe
}

// adopt records a space in the shared state and starts serving it.
func (p *process) adopt(fd int, v *store.View, forkEvent uint64) error {
	for i := range p.state.Spaces {
		at := &p.state.Spaces[i]
		if at.Used != 0 {
			continue
		}
		at.Fd, at.View, at.Born = int32(fd), int32(v.ID()), forkEvent
		at.Used = 1
		return p.serve(i)
	}
	return fmt.Errorf("more than %d processes lack memory at a time", maxSpaces)
}

// serve starts serving entry i of shared.Spaces.
func (p *process) serve(i int) error {
	at := &p.state.Spaces[i]
	v := p.store.View(pager.Space{})
	if at.View >= 0 {
		if v = p.store.ByID(int(at.View)); v == nil { // the previous pager was releasing it
			at.Used = 0
			_ = unix.Close(int(at.Fd))
			return nil
		}
	}
	s := &space{place: i, fd: userfault(at.Fd), view: v, name: v.Space(), child: at.Born != 0, limit: maxChunk}
	p.spaces[i], p.top = s, max(p.top, i+1)
	return p.watch(int(at.Fd), func() { p.readEvents(s) })
}

// resume continues where the previous pager was killed. It handles the last event, possibly for the second time. It then wakes
// all blocked threads, because it is unknown which faults were read but not resolved.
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

// endOrphans ends the forked views that no space uses. Their child got another view or has exited.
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

// all returns the table of spaces, which may contain nil entries.
func (p *process) all() []*space { return p.spaces[:p.top] }

// freeSpaceTimeout is how long to wait for free space in the store's file system. Other pods' stores share it and free space as
// their pages are filled in.
const freeSpaceTimeout = 30 * time.Second

// readEvents reads and handles the userfaultfd events of a space. While the table of spaces is full it reads nothing, so a fork
// blocks.
func (p *process) readEvents(s *space) {
	if p.failed != "" { // otherwise epoll would keep reporting the same event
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
		for began := time.Now(); errors.Is(err, unix.ENOSPC) && time.Since(began) < freeSpaceTimeout; err = p.do(s) {
			p.freeFilled()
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

// do handles the event in the mailbox. It is idempotent.
func (p *process) do(s *space) error {
	m := &p.state.Mail
	switch m.Event {
	case eventFault:
		p.state.Faults++
		p.backlog.faulted = time.Now()
		p.answer(s, m.Args[1])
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

// again restarts filling from the lowest address, because pages may have moved into a range that was already done.
func (s *space) again() { s.next, s.blank, s.come = 0, false, nil }

// forked starts serving a forked child, which misses the same pages as its parent did at the fork. The kernel passes the
// child's userfaultfd in the event.
func (p *process) forked(parent *space, fd int) error {
	for i := range p.state.Spaces {
		if at := &p.state.Spaces[i]; at.Used != 0 && at.Born == p.state.Number {
			return nil // already handled
		}
	}
	v, err := parent.view.Fork()
	if err != nil {
		return err
	}
	if err := p.adopt(fd, v, p.state.Number); err != nil {
		return err
	}
	p.reapExited(2)
	return nil
}

// reapExited checks the next n spaces and releases those whose process has exited. The kernel sends no event for an exit.
func (p *process) reapExited(n int) {
	for looked := 0; looked < p.top && n > 0; looked++ {
		p.checked = (p.checked + 1) % p.top
		if s := p.spaces[p.checked]; s != nil {
			n--
			if err := s.fd.probe(1<<20, os.Getpagesize(), p.unreadable); errors.Is(err, unix.ESRCH) {
				p.releaseSpace(s)
			}
		}
	}
}

// full reports whether the table of spaces is full even after releasing exited processes. It sets crowded.
func (p *process) full() bool {
	free := func() bool { return p.top < maxSpaces || slices.Contains(p.all(), nil) }
	if !free() {
		p.reapExited(p.top)
	}
	p.crowded = !free()
	return p.crowded
}

// releaseSpace releases a space whose process has exited or has no missing pages.
func (p *process) releaseSpace(s *space) {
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
