package route

import (
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"
)

// Hold makes the kernel queue what goes to the pod, up to holdBytes, until Release. The queue is that of the pod's neighbour
// entry, made INCOMPLETE by hand: unlike one that the kernel made so, it has no timer that ends it (net/core/neighbour.c,
// __neigh_update), and being marked as externally learned it is not collected either.
func (r *Router) Hold(uid string) error {
	ep, err := r.endpoint(uid)
	if err != nil {
		return err
	}
	return ep.use(func() error {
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

// Release hands the queue to the pod, and then lets packets pass; none is lost, and they stay in order
// as far as the kernel's queues per CPU keep it. A neighbour's queue
// alone would not keep it: packets that come while the kernel works it off overtake it. So they go to the queue of a second
// neighbour meanwhile, then to a third's, each shorter than the one before, until the last holds a packet or none.
// A pod that isn't held stays as it is.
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
	return errors.Join(err, r.pass(ep, addr)) // at once: what waits there by now can be overtaken
}

// untilQuick repeats what empties a queue while new packets wait in another, until it took so little time that hardly any do.
func untilQuick(empty func() error) error {
	const quick, attempts = 2 * time.Millisecond, 4
	for n := 1; ; n++ {
		begun := time.Now()
		if err := empty(); err != nil || time.Since(begun) < quick || n == attempts {
			return err
		}
	}
}

// Holds says whether packets for the pod queue here.
func (r *Router) Holds(uid string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	ep := r.pods[uid]
	return ep != nil && ep.held
}

// relay leads the packets for one of the pod's addresses over a neighbour, or over the address itself.
func (r *Router) relay(ep *endpoint, addr, via netip.Addr) error {
	if via == addr {
		via = netip.Addr{}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	ep.relay = via
	return r.setPodLocked(addr, nil)
}

// passAll opens the neighbours of the pod's own addresses, and the relays' for what an interrupted release left there. The relays
// stay until the device goes: a packet that has found its route over one may still be on its way.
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

// pass makes a neighbour forward: first what it queued, before netlink answers.
func (r *Router) pass(ep *endpoint, key netip.Addr) error {
	n := ep.neighbour(key)
	return wrap(r.host.NeighSet(&n), "making neighbour %v permanent", key)
}

func (ep *endpoint) neighbour(key netip.Addr) netlink.Neigh {
	return netlink.Neigh{LinkIndex: ep.device, Family: familyOf(key), State: netlink.NUD_PERMANENT, IP: ipOf(key), HardwareAddr: podMAC(ep.addrs[0])}
}

// note changes the pod's state and records it in the alias of its device, ahead of what is done about it.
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

// mend puts the pod's neighbour entries back as its state wants them. It leaves a held pod's entry alone if somebody opened it: the
// packets are gone from it, and the next Release comes right. The caller holds op, or has the place for itself.
func (r *Router) mend(ep *endpoint) error {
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
