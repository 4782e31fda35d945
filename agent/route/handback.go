package route

import (
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// A move that is aborted gives the pod's packets back in order and ahead of new ones, in these steps:
//
//	source  CallBack   what comes for the pod waits here from now on
//	target  HandBack   what still comes there follows, to the end of that queue; what was held is taken out
//	source  Deliver    what was held goes to the pod
//	source  Release    and then what has come since
//
// In this order no packet goes to and fro between the two.

// CallBack undoes Divert, with the pod held until Release. It says whether the other node may have packets of it: also if an
// agent before this one has called them back and not released the pod.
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

// handBackLimit bounds how long HandBack waits for a packet that the kernel has counted.
const handBackLimit = time.Second

// HandBack takes out, in order, the packets that are held for a pod, which must never run here any more, and leads what comes
// for it from now on to its owner, also after RemovePod. The owner must have called them back. A pod that isn't held, or isn't
// here, has none. With an error the packets that are missing are lost.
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

// Drop takes out what is held for a pod that won't come, for nobody, and says how many packets are lost by that.
func (r *Router) Drop(uid string) (lost int, err error) {
	ep, err := r.endpoint(uid)
	if errors.Is(err, ErrNoPod) {
		return 0, nil
	}
	err = ep.use(func() error {
		held, err := r.takeOut(ep)
		lost = len(held)
		return err
	})
	return lost, wrap(err, "dropping the packets of pod %s", uid)
}

// takeOut empties the queue of a hold. The queue belongs to the pod's host device, so its packets can only go into the namespace, where
// they are read from the other end of the pair. Nothing there answers: the address is gone, and so is the way out.
func (r *Router) takeOut(ep *endpoint) (Packets, error) {
	r.mu.Lock()
	held := ep.held
	r.mu.Unlock()
	if !held {
		return nil, nil
	}
	if err := errors.Join(ep.shut(), ep.leaveAddress()); err != nil {
		return nil, err
	}
	eth0, err := ep.eth0()
	if err != nil {
		return nil, err
	}
	tap, err := openTap(ep.ns, eth0.Attrs().Index)
	if err != nil {
		return nil, err
	}
	defer tap.close()
	before, err := r.transmitted(ep)
	if err != nil {
		return nil, err
	}
	if err := r.passAll(ep); err != nil { // all of them have gone over when this returns
		return nil, err
	}
	after, err := r.transmitted(ep)
	if err != nil {
		return nil, err
	}
	all, err := tap.read(int(after-before), handBackLimit)
	return all, errors.Join(err, r.note(ep, func(s *state) { s.held = false }))
}

// transmitted counts the packets that the pod's host device has given to it.
func (r *Router) transmitted(ep *endpoint) (uint64, error) {
	link, err := r.host.LinkByIndex(ep.device)
	if err != nil {
		return 0, fmt.Errorf("reading its host device: %w", err)
	}
	if link.Attrs().Statistics == nil {
		return 0, errors.New("its host device has no counters")
	}
	return link.Attrs().Statistics.TxPackets, nil
}

// Deliver gives packets to a pod that stands here, past those that are held for it.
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
		defer r.closing.Go(tap.close) // what is held waits for this to return
		return wrap(tap.write(all), "giving pod %s its packets back", uid)
	})
}

// leaveAddress takes the pod's addresses from its device. Others take their place first: without any the kernel would
// remove the routes and neighbours as well.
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
