package route

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
)

// What a pod sends can wait in its namespace until there is a copy of the pod elsewhere that has sent it as well: then nobody has seen
// what the loss of this host would take back. It goes in turns:
//
//	Withhold   before the pod runs: what it sends waits at a gate
//	Turn       while it is frozen for a copy: what it has sent stays there, what it sends from now on waits at the other gate
//	Pass       that copy is safe: what had been sent before it was made leaves, in order
//	Unwithhold nobody will go on from a copy any more: all of it leaves, and what comes after it
//
// A gate is a neighbour of the pod's eth0 that queues, as that of a hold does (see Hold), and the pod's default route leads over it. So
// without an agent everything waits, and nothing leaves. What waits still belongs to the sockets that have sent it: TCP doesn't send it
// again, and no socket can have more of it than its send buffer holds.

// Withhold makes what the pod sends wait, from now on. Twice is once.
func (r *Router) Withhold(uid string) error {
	return r.atGate(uid, "withholding what pod %s sends", func(ep *endpoint, eth0 int) error {
		err := inside(ep.ns, func() error {
			return writeAll([]sysctl{
				{"ipv4/conf/eth0/arp_evict_nocarrier", "0"}, // IPv6's is off already
				{"ipv4/neigh/eth0/unres_qlen_bytes", fmt.Sprint(holdBytes)}, {"ipv6/neigh/eth0/unres_qlen_bytes", fmt.Sprint(holdBytes)},
			})
		})
		if err != nil {
			return err
		}
		gate := max(ep.gate, 1)
		if err := ep.shutGate(gate, eth0); err != nil {
			return err
		}
		if err := r.note(ep, func(s *state) { s.gate = gate }); err != nil {
			return err
		}
		return ep.lead(eth0)
	})
}

// Turn parts what the pod has sent from what it will send. Call it when the pod is frozen for a copy, and none of its sockets has been read:
// what its kernel still says for them waits for the next one. If something waits still for an earlier copy, then this one lets out only that.
func (r *Router) Turn(uid string) error {
	return r.atGate(uid, "parting what pod %s has sent from what it will", r.turn)
}

func (r *Router) turn(ep *endpoint, eth0 int) error {
	if ep.gate == 0 || ep.behind {
		return nil
	}
	next := other(ep.gate)
	if err := ep.shutGate(next, eth0); err != nil {
		return err
	}
	if err := r.note(ep, func(s *state) { s.gate, s.behind = next, true }); err != nil {
		return err
	}
	return ep.lead(eth0)
}

// Pass lets out what was sent before the last Turn, in order.
func (r *Router) Pass(uid string) error {
	return r.atGate(uid, "letting out what pod %s has sent", func(ep *endpoint, eth0 int) error { return r.passBehind(ep, eth0) })
}

func (r *Router) passBehind(ep *endpoint, eth0 int) error {
	if !ep.behind {
		return nil
	}
	gate := other(ep.gate)
	if err := errors.Join(ep.openGate(gate, eth0), ep.removeGate(gate, eth0)); err != nil {
		return err
	}
	return r.note(ep, func(s *state) { s.behind = false })
}

// Unwithhold lets out all that the pod has sent, in order, and what it sends from now on. Twice is once.
func (r *Router) Unwithhold(uid string) error {
	return r.atGate(uid, "letting out all that pod %s sends", func(ep *endpoint, eth0 int) error {
		if ep.gate == 0 {
			return nil
		}
		// What comes to a gate that opens overtakes what waits there.
		err := untilQuick(func() error { return errors.Join(r.passBehind(ep, eth0), r.turn(ep, eth0), r.passBehind(ep, eth0)) })
		gate := ep.gate
		if err := errors.Join(err, ep.openGate(gate, eth0)); err != nil {
			return err
		}
		// An agent that ends before this is noted does it again.
		if err := r.note(ep, func(s *state) { s.gate = 0 }); err != nil {
			return err
		}
		return errors.Join(ep.lead(eth0), ep.removeGate(gate, eth0))
	})
}

// DialBeside connects from within the pod's namespace: what the pod answers there isn't withheld. It is as [net.Dialer.DialContext].
func (r *Router) DialBeside(ctx context.Context, uid, network, address string) (conn net.Conn, err error) {
	ep, err := r.endpoint(uid)
	if err != nil {
		return nil, err
	}
	ns, err := openNamespace(ep.path) // the pod may be removed meanwhile
	if err != nil {
		return nil, err
	}
	defer ns.Close()
	err = inside(ns, func() (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, network, address)
		return err
	})
	return conn, err
}

// atGate runs an operation on what leaves a pod.
func (r *Router) atGate(uid, what string, f func(ep *endpoint, eth0 int) error) error {
	ep, err := r.endpoint(uid)
	if err != nil {
		return err
	}
	return wrap(ep.use(func() error {
		link, err := ep.eth0()
		if err != nil {
			return err
		}
		return f(ep, link.Attrs().Index)
	}), what, uid)
}

func other(gate byte) byte { return 3 - gate }

// exit is where the pod's default route leads.
func (ep *endpoint) exit(addr netip.Addr) netip.Addr {
	if ep.gate == 0 {
		return gateway(addr)
	}
	return gates(addr)[ep.gate-1]
}

// lead has the pod's default route follow its state, unless the egress is shut.
func (ep *endpoint) lead(eth0 int) error {
	if shut, err := ep.egressCut(); shut || err != nil {
		return err
	}
	return ep.open(eth0)
}

// shutGate makes a gate queue.
func (ep *endpoint) shutGate(gate byte, eth0 int) error {
	return ep.eachGate(gate, eth0, func(n *netlink.Neigh) error {
		n.State, n.Flags, n.HardwareAddr = netlink.NUD_INCOMPLETE, netlink.NTF_EXT_LEARNED, nil
		return ep.pod.NeighSet(n)
	})
}

// openGate lets out what waits at a gate, and then what comes to it.
func (ep *endpoint) openGate(gate byte, eth0 int) error {
	return ep.eachGate(gate, eth0, ep.pod.NeighSet)
}

func (ep *endpoint) removeGate(gate byte, eth0 int) error {
	return ep.eachGate(gate, eth0, ep.pod.NeighDel)
}

func (ep *endpoint) eachGate(gate byte, eth0 int, f func(*netlink.Neigh) error) error {
	var errs []error
	for _, addr := range ep.addrs {
		errs = append(errs, f(&netlink.Neigh{
			LinkIndex: eth0, Family: familyOf(addr), State: netlink.NUD_PERMANENT, IP: ipOf(gates(addr)[gate-1]), HardwareAddr: gatewayMAC(),
		}))
	}
	return errors.Join(errs...)
}
