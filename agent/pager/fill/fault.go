package fill

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/pagetable"
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/store"
)

// owed is a page fault that could not be resolved yet.
type owed struct {
	space *space
	addr  uint64
}

// waiting is a page fault whose content has not reached the store.
type waiting struct {
	owed
	slot pager.Slot
	told bool
}

// around is the size of the block that is filled next after a fault. The neighbouring pages are likely to be needed soon, and
// each avoided fault saves two context switches. The kernel uses the same size for mapped files (fault_around_bytes,
// mm/memory.c). During the [backlog] period, a block is filled only after its second fault.
const around = 64 << 10

// outOfMemory is the delay before a retry when memory is short.
const outOfMemory = 10 * time.Millisecond

// answer resolves a page fault with the page from the store, or with zeros.
func (p *process) answer(s *space, addr uint64) {
	addr = pageOf(addr)
	known, absent := false, false
	for part, slot := range partsOf(s.view, addr, parts()) {
		if known = true; !p.store.Present(slot) {
			p.await(s, part, slot)
			absent = true
		}
	}
	if absent {
		return
	}
	var err error
	if known {
		_, err = p.put(s, store.Piece{Start: addr, Pages: parts()})
	} else {
		err = s.fd.zero(addr)
	}
	switch {
	case err == nil:
		if known {
			p.state.Filled += uint64(parts())
			s.view.Drop(addr, parts())
			if !p.backlog.lasts(p.state.Begun != 0) || p.backlog.again(addr) {
				s.near = pager.Run{Space: s.name, Start: addr &^ (around - 1), Pages: around / pager.PageSize}
			}
		}
	case errors.Is(err, unix.EEXIST):
		if known {
			s.view.Drop(addr, parts())
		}
		p.wake(s, addr)
	case errors.Is(err, unix.ENOENT): // the mapping has changed; a thread that still needs the page faults again
		p.wake(s, addr)
	case errors.Is(err, unix.EAGAIN):
		p.owed = append(p.owed, owed{s, addr})
	case errors.Is(err, unix.ENOMEM):
		p.short = time.Now().Add(outOfMemory)
		p.owed = append(p.owed, owed{s, addr})
	case errors.Is(err, unix.ESRCH):
		p.releaseSpace(s)
	default:
		p.fail(fmt.Errorf("putting page %#x into %s: %w", addr, s.name, err))
	}
}

func (p *process) wake(s *space, addr uint64) {
	if err := s.fd.wake(addr, pagetable.PageSize()); err != nil {
		p.fail(fmt.Errorf("waking who waits for page %#x of %s: %w", addr, s.name, err))
	}
}

// retryFaults retries the unresolved faults.
func (p *process) retryFaults() {
	all := p.owed
	p.owed = nil
	for _, o := range all {
		if p.spaces[o.space.place] == o.space {
			p.answer(o.space, o.addr)
		}
	}
}

// await records a fault whose content has not arrived.
func (p *process) await(s *space, addr uint64, slot pager.Slot) {
	for _, w := range p.waiting {
		if w.space == s && w.addr == addr {
			return
		}
	}
	p.waiting = append(p.waiting, waiting{owed: owed{s, addr}, slot: slot})
}

// recheck resolves the waiting faults whose content has arrived or is no longer needed.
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
