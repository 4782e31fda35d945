package route

import (
	"errors"
	"fmt"
	"slices"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// An aborted move returns the pod's packets in order and ahead of new ones, in these steps:
//
//	source  CallBack   queues new packets for the pod at the source
//	target  HandBack   forwards later packets to the end of that queue, and extracts the held packets
//	source  Deliver    delivers the held packets to the pod
//	source  Release    delivers the packets that have arrived since
//
// This order prevents a routing loop between the two nodes.

// CallBack undoes Divert and holds the pod until Release. It reports whether the other node may have packets for the pod. That
// is also true if an earlier agent process called CallBack and did not release the pod.
func (c *Cutover) CallBack() (away bool, err error) {
	c.r.mu.Lock()
	away = c.ep.diverted.IsValid() || c.ep.held
	c.r.mu.Unlock()
	if !away {
		return false, nil
	}
	if err := c.r.Hold(c.ep.uid); err != nil {
		return true, err
	}
	return true, c.Undivert()
}

// HandBack extracts the packets held for a pod, in order, and forwards later packets to the pod's owner, even after RemovePod.
// The pod must never run here afterwards, and the owner must have called CallBack. HandBack returns no packets if the pod is
// not held or not here. After an error, the packets not returned are lost.
func (r *Router) HandBack(uid, owner string) (Packets, error) {
	ep, err := r.endpoint(uid)
	if errors.Is(err, ErrNoPod) {
		return nil, nil
	}
	r.mu.Lock()
	to, known := r.desired.peers[owner]
	r.mu.Unlock()
	if !known {
		return nil, fmt.Errorf("handing the packets of pod %s back: node %q is no peer of %s", uid, owner, r.cfg.Node)
	}
	var held Packets
	err = ep.use(func() error {
		if err := r.divert(ep, to); err != nil {
			return err
		}
		held, err = r.takeOut(ep)
		return err
	})
	return held, wrap(err, "handing the packets of pod %s back", uid)
}

// Drop discards the packets held for a pod that will not arrive, and returns their number.
func (r *Router) Drop(uid string) (lost int, err error) {
	ep, err := r.endpoint(uid)
	if errors.Is(err, ErrNoPod) {
		return 0, nil
	}
	err = ep.use(func() error {
		held, err := r.takeOut(ep)
		lost = len(held)
		r.holds.drop(lost)
		return err
	})
	return lost, wrap(err, "dropping the packets of pod %s", uid)
}

// takeOut empties the queue of a hold. The queue belongs to the pod's host device, so its packets can only go into the
// namespace. takeOut copies them as that device sends them. It first removes the address and shuts egress, so nothing replies.
func (r *Router) takeOut(ep *endpoint) (Packets, error) {
	r.mu.Lock()
	held := ep.held
	r.mu.Unlock()
	if !held {
		return nil, nil
	}
	ep.holdStart = nil // the pod does not get these packets here
	if err := errors.Join(ep.shut(), ep.leaveAddress()); err != nil {
		return nil, err
	}
	tap, err := openTap(r.ns, ep.device, unicastToPod()...)
	if err != nil {
		return nil, err
	}
	defer tap.close()
	if err := r.passAll(ep); err != nil { // the tap has all packets when this returns
		return nil, err
	}
	all, err := tap.waiting()
	return all, errors.Join(err, tap.overflow(), r.note(ep, func(s *state) { s.held = false }))
}

// unicastToPod selects the frames that a pod's host device sends, except for the host's own multicast.
func unicastToPod() []bpf.Instruction {
	return []bpf.Instruction{
		bpf.LoadExtension{Num: bpf.ExtType},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.PACKET_OUTGOING, SkipTrue: 3},
		bpf.LoadAbsolute{Off: 0, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpBitsSet, Val: 1, SkipTrue: 1}, // the group bit of the destination
		bpf.RetConstant{Val: maxPacket},
		bpf.RetConstant{Val: 0},
	}
}

// Deliver sends packets to a local pod, ahead of any that are held for it.
func (r *Router) Deliver(uid string, all Packets) error {
	ep, err := r.endpoint(uid)
	if err != nil || len(all) == 0 {
		return err
	}
	return ep.use(func() error {
		tap, err := openTap(r.ns, ep.device)
		if err != nil {
			return err
		}
		defer r.closing.Go(tap.close)              // close in the background: held packets wait until Deliver returns
		tap.oversized = func(frame []byte) error { // a datagram that arrived in fragments
			return inside(ep.ns, func() error { return ep.inject(frame) })
		}
		return wrap(tap.write(slices.DeleteFunc(slices.Clone(all), ep.sent)), "giving pod %s its packets back", uid)
	})
}

// leaveAddress removes the pod's addresses from its device. It adds placeholders first, because the kernel also removes the
// routes and neighbours of a device that loses its last address.
func (ep *endpoint) leaveAddress() error {
	eth0, err := ep.eth0()
	if err != nil {
		return err
	}
	for _, addr := range ep.addrs {
		if err := ep.pod.AddrReplace(eth0, own(standIn(addr))); err != nil {
			return fmt.Errorf("setting the address that stands in: %w", err)
		}
		if err := ep.pod.AddrDel(eth0, own(addr)); err != nil && !errors.Is(err, unix.EADDRNOTAVAIL) {
			return fmt.Errorf("removing its address: %w", err)
		}
	}
	return nil
}
