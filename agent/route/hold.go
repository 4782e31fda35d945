package route

import (
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"
)

// Hold makes the kernel queue packets for the pod, up to holdBytes, until Release. It uses the queue of the pod's neighbour
// entry, which it sets to INCOMPLETE. Unlike an entry that the kernel put in that state, this one has no timer
// (net/core/neighbour.c, __neigh_update). It is marked as externally learned, so it is not garbage-collected either.
func (r *Router) Hold(uid string) error {
	ep, err := r.endpoint(uid)
	if err != nil {
		return err
	}
	return ep.use(func() error {
		r.startCounting(ep)
		if err := r.note(ep, func(s *state) { s.held = true }); err != nil {
			return err
		}
		var errs []error
		for _, addr := range ep.addrs {
			errs = append(errs, r.queue(ep, addr))
		}
		return wrap(errors.Join(errs...), "holding pod %s", uid)
	})
}

// Release delivers the queued packets to the pod and then lets new ones pass. No packet is lost, and order is kept as far as
// the kernel's per-CPU queues keep it. Release does nothing if the pod is not held.
//
// A single neighbour queue would reorder packets, because new ones overtake it while the kernel flushes it. New packets
// therefore go to a second neighbour's queue meanwhile, then to a third's. Each queue is shorter than the one before, until the
// last holds at most one packet.
func (r *Router) Release(uid string) error {
	ep, err := r.endpoint(uid)
	if err != nil {
		return err
	}
	return ep.use(func() error { return r.release(ep) })
}

func (r *Router) release(ep *endpoint) error {
	r.mu.Lock()
	held := ep.held
	r.mu.Unlock()
	if !held {
		return nil
	}
	defer r.countReleased(ep)
	for _, addr := range ep.addrs {
		if err := r.releaseAddress(ep, addr); err != nil {
			return errors.Join(fmt.Errorf("releasing pod %s: %w", ep.uid, err), r.passAll(ep))
		}
	}
	return errors.Join(r.passAll(ep), r.note(ep, func(s *state) { s.held = false }))
}

func (r *Router) releaseAddress(ep *endpoint, addr netip.Addr) error {
	relays := relays(addr)
	turn := func(open, next netip.Addr) error {
		return errors.Join(r.queue(ep, next), r.relay(ep, addr, next), r.pass(ep, open))
	}
	err := untilQuick(func() error {
		return errors.Join(turn(addr, relays[0]), turn(relays[0], relays[1]), turn(relays[1], addr))
	})
	return errors.Join(err, r.pass(ep, addr)) // at once: packets queued there can be overtaken
}

// untilQuick calls empty, which flushes one queue while new packets collect in another. It repeats, at most four times in all,
// until a call is so fast that almost none have collected.
func untilQuick(empty func() error) error {
	const quick, attempts = 2 * time.Millisecond, 4
	for n := 1; ; n++ {
		begun := time.Now()
		if err := empty(); err != nil || time.Since(begun) < quick || n == attempts {
			return err
		}
	}
}

// Holds reports whether packets for the pod are queued here.
func (r *Router) Holds(uid string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	ep := r.pods[uid]
	return ep != nil && ep.held
}

// relay routes packets for one of the pod's addresses through the neighbour via, which may be the address itself.
func (r *Router) relay(ep *endpoint, addr, via netip.Addr) error {
	if via == addr {
		via = netip.Addr{}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	ep.relay = via
	return r.setPodLocked(addr, nil)
}

// passAll opens the neighbours of the pod's addresses. It also opens the relays, in case an interrupted release left packets
// there. The relays stay until the device is removed, because a packet already routed through one may still be in flight.
func (r *Router) passAll(ep *endpoint) error {
	var errs []error
	for _, addr := range ep.addrs {
		errs = append(errs, r.relay(ep, addr, addr), r.pass(ep, addr))
		for _, relay := range relays(addr) {
			errs = append(errs, r.pass(ep, relay))
		}
	}
	return wrap(errors.Join(errs...), "releasing pod %s", ep.uid)
}

// queue makes a neighbour queue packets.
func (r *Router) queue(ep *endpoint, key netip.Addr) error {
	n := ep.neighbour(key)
	n.State, n.Flags, n.HardwareAddr = netlink.NUD_INCOMPLETE, netlink.NTF_EXT_LEARNED, nil
	return wrap(r.host.NeighSet(&n), "making neighbour %v queue", key)
}

// pass makes a neighbour forward packets. The kernel flushes the neighbour's queue before netlink replies.
func (r *Router) pass(ep *endpoint, key netip.Addr) error {
	n := ep.neighbour(key)
	return wrap(r.host.NeighSet(&n), "making neighbour %v permanent", key)
}

func (ep *endpoint) neighbour(key netip.Addr) netlink.Neigh {
	return netlink.Neigh{LinkIndex: ep.device, Family: familyOf(key), State: netlink.NUD_PERMANENT, IP: ipOf(key), HardwareAddr: podMAC(ep.addrs[0])}
}

// note changes the pod's state and records it in the device alias. Callers record a state before they act on it.
func (r *Router) note(ep *endpoint, change func(*state)) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	next := ep.state
	change(&next)
	link := &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: ep.device}}
	if err := r.host.LinkSetAlias(link, record{ep.uid, ep.addrs, next}.String()); err != nil {
		return fmt.Errorf("recording the state of pod %s: %w", ep.uid, err)
	}
	ep.state = next
	return nil
}

// repair restores the pod's neighbour entries to match its state. If someone else has opened a held pod's entry, repair leaves
// it open: the packets have already left, and the next Release corrects the state. The caller holds op or has exclusive access
// to the endpoint.
func (r *Router) repair(ep *endpoint) error {
	r.mu.Lock()
	held := ep.held
	r.mu.Unlock()
	for _, addr := range ep.addrs {
		all, err := r.host.NeighList(ep.device, familyOf(addr))
		if err != nil {
			return fmt.Errorf("listing the neighbours of pod %s: %w", ep.uid, err)
		}
		state := netlink.NUD_NONE
		for _, n := range all {
			if addrOf(n.IP) == addr {
				state = n.State
			}
		}
		switch {
		case held && state != netlink.NUD_INCOMPLETE && state != netlink.NUD_PERMANENT:
			err = r.queue(ep, addr)
		case !held && state != netlink.NUD_PERMANENT:
			err = r.pass(ep, addr)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
