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

// owed is a page that somebody waits for and that couldn't be put there yet.
type owed struct {
	space *space
	addr  uint64
}

// waiting is one whose content is absent from the store.
type waiting struct {
	owed
	slot pager.Slot
	told bool
}

// around is what is filled in next when a page was asked for: who needs that will soon need its neighbours, and each that is there by then
// saves two switches between processes. The kernel does the same for mapped files, with as much (fault_around_bytes, mm/memory.c).
// While the pod has a [backlog] that takes a second fault there.
const around = 64 << 10

// outOfMemory is how long to wait when there is none.
const outOfMemory = 10 * time.Millisecond

// answer puts a page there that somebody waits for: what the store has, or zeros.
func (p *process) answer(s *space, addr uint64) {
	slot, known := s.view.Lookup(addr)
	if known && !p.store.Present(slot) {
		p.await(s, addr, slot)
		return
	}
	var err error
	if known {
		_, err = p.put(s, store.Piece{Start: addr, Slot: slot, Pages: 1})
	} else {
		err = s.fd.zero(addr)
	}
	switch {
	case err == nil:
		if known {
			p.state.Filled++
			s.view.Drop(addr, 1)
			if !p.backlog.lasts(p.state.Begun != 0) || p.backlog.again(addr) {
				s.near = pager.Run{Space: s.name, Start: addr &^ (around - 1), Pages: around / pager.PageSize}
			}
		}
	case errors.Is(err, unix.EEXIST):
		if known {
			s.view.Drop(addr, 1)
		}
		p.wake(s, addr)
	case errors.Is(err, unix.ENOENT): // the mapping has changed since; who still needs it faults again
		p.wake(s, addr)
	case errors.Is(err, unix.EAGAIN):
		p.owed = append(p.owed, owed{s, addr})
	case errors.Is(err, unix.ENOMEM):
		p.short = time.Now().Add(outOfMemory)
		p.owed = append(p.owed, owed{s, addr})
	case errors.Is(err, unix.ESRCH):
		p.bury(s)
	default:
		p.fail(fmt.Errorf("putting page %#x into %s: %w", addr, s.name, err))
	}
}

func (p *process) wake(s *space, addr uint64) {
	if err := s.fd.wake(addr, pager.PageSize); err != nil {
		p.fail(fmt.Errorf("waking who waits for page %#x of %s: %w", addr, s.name, err))
	}
}

// settle tries again what is owed.
func (p *process) settle() {
	all := p.owed
	p.owed = nil
	for _, o := range all {
		if p.spaces[o.space.place] == o.space {
			p.answer(o.space, o.addr)
		}
	}
}

// await notes that somebody waits for a page whose content isn't there.
func (p *process) await(s *space, addr uint64, slot pager.Slot) {
	for _, w := range p.waiting {
		if w.space == s && w.addr == addr {
			return
		}
	}
	p.waiting = append(p.waiting, waiting{owed: owed{s, addr}, slot: slot})
}

// recheck answers those who wait for what is there now, or isn't owed any more.
func (p *process) recheck() {
	for _, w := range slices.Clone(p.waiting) {
		if p.spaces[w.space.place] != w.space {
			continue
		}
		if slot, known := w.space.view.Lookup(w.addr); known && !p.store.Present(slot) {
			continue
		}
		p.waiting = without(p.waiting, func(o waiting) bool { return o.owed == w.owed })
		p.answer(w.space, w.addr)
	}
}

func without[T any](all []T, drop func(T) bool) []T { return slices.DeleteFunc(all, drop) }
