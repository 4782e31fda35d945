package route

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
)

// A pod's outgoing packets can be queued in its namespace until another node has a checkpoint taken after they were sent.
// Clients then never see output that the loss of this host would roll back. The steps are:
//
//	Withhold   before the pod runs: outgoing packets queue at a gate
//	Turn       while it is frozen for a checkpoint: queued packets stay, and new ones queue at the other gate
//	Pass       once that checkpoint is safe: packets sent before it leave, in order
//	Unwithhold when no checkpoint will be restored any more: all queued and future packets leave
//
// A gate is a neighbour entry on the pod's eth0 that queues packets like a hold (see Hold). The pod's default route points to
// it, so nothing leaves while no agent runs. Queued packets are still charged to their sockets: TCP does not retransmit them,
// and a socket cannot queue more than its send buffer.

// Withhold starts queuing the pod's outgoing packets. It is idempotent.
func (r *Router) Withhold(uid string) error {
	return r.atGate(uid, "withholding what pod %s sends", func(ep *endpoint, eth0 int) error {
		err := inside(ep.ns, func() error {
			return writeAll([]sysctl{
				{"ipv4/conf/eth0/arp_evict_nocarrier", "0"}, // already off for IPv6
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

// Turn separates the packets that the pod has sent from those it will send. Call it when the pod is frozen for a checkpoint,
// before any socket is dumped. Packets that the kernel sends for those sockets afterwards wait for the next checkpoint. If
// packets are still waiting for an earlier checkpoint, Turn does nothing, and the next Pass releases only those.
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

// Pass releases the packets sent before the last Turn, in order.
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

// Unwithhold releases all queued outgoing packets, in order, and stops queuing. It is idempotent.
func (r *Router) Unwithhold(uid string) error {
	return r.atGate(uid, "letting out all that pod %s sends", func(ep *endpoint, eth0 int) error {
		if ep.gate == 0 {
			return nil
		}
		// New packets overtake the queue of a gate while it opens.
		err := untilQuick(func() error { return errors.Join(r.passBehind(ep, eth0), r.turn(ep, eth0), r.passBehind(ep, eth0)) })
		gate := ep.gate
		if err := errors.Join(err, ep.openGate(gate, eth0)); err != nil {
			return err
		}
		// If the agent exits before this is recorded, the next one repeats the steps.
		if err := r.note(ep, func(s *state) { s.gate = 0 }); err != nil {
			return err
		}
		return errors.Join(ep.lead(eth0), ep.removeGate(gate, eth0))
	})
}

// DialBeside is like [net.Dialer.DialContext], but dials from inside the pod's namespace, so the pod's replies are not
// withheld.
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

// atGate runs an operation on a pod's egress.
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

// exit returns the next hop of the pod's default route.
func (ep *endpoint) exit(addr netip.Addr) netip.Addr {
	if ep.gate == 0 {
		return gateway(addr)
	}
	return gates(addr)[ep.gate-1]
}

// lead updates the pod's default route to match its state, unless egress is shut.
func (ep *endpoint) lead(eth0 int) error {
	if shut, err := ep.egressCut(); shut || err != nil {
		return err
	}
	return ep.open(eth0)
}

// shutGate makes a gate queue packets.
func (ep *endpoint) shutGate(gate byte, eth0 int) error {
	return ep.eachGate(gate, eth0, func(n *netlink.Neigh) error {
		n.State, n.Flags, n.HardwareAddr = netlink.NUD_INCOMPLETE, netlink.NTF_EXT_LEARNED, nil
		return ep.pod.NeighSet(n)
	})
}

// openGate flushes a gate's queue and lets later packets pass.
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
