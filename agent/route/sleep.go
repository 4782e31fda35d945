package route

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink/nl"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// This file has "Sleep" in DESIGN.md.

// unfinished are the states of a TCP connection from its SYN to its last ACK.
const unfinished = 1<<tcpEstablished | 1<<tcpSynSent | 1<<tcpSynReceived | 1<<tcpCloseWait | finSent

// Unfinished describes a TCP connection with another host for which the pod or its kernel still has work, or returns "". Those to
// the ignored ports of the pod don't count.
func (r *Router) Unfinished(uid string, ignored []uint16) (what string, err error) {
	ep, err := r.endpoint(uid)
	if err != nil {
		return "", err
	}
	err = ep.use(func() error {
		return ep.eachConnection(unfinished, func(c Connection, msg []byte) {
			switch state := msg[diagMsgState]; {
			case ep.internal(c.Peer.Addr()) || slices.Contains(ignored, c.Port):
			case state == tcpSynSent || state == tcpSynReceived:
				what = fmt.Sprintf("a connection with %v is being opened", c.Peer)
			case binary.NativeEndian.Uint32(msg[diagMsgUnacked:]) > 0:
				what = fmt.Sprintf("%v has not acknowledged all that the pod has sent", c.Peer)
			case binary.NativeEndian.Uint32(msg[diagMsgInode:]) == 0 && state != tcpFinWait2: // that only waits for the peer's close
				what = fmt.Sprintf("a connection with %v is being accepted or closed", c.Peer)
			}
		})
	})
	return what, wrap(err, "reading the sockets of pod %s", uid)
}

// ResetPorts resets the TCP connections to some ports of a running pod.
func (r *Router) ResetPorts(uid string, ports []uint16) error {
	ep, err := r.endpoint(uid)
	if err != nil || len(ports) == 0 {
		return err
	}
	return ep.use(func() error {
		return ep.destroy(unfinished, func(id connectionID, family uint8) bool {
			return slices.Contains(ports, binary.BigEndian.Uint16(id[:])) && !ep.internal(id.peer(family))
		})
	})
}

// Vacate shuts a pod's egress and ends all of its TCP connections unheard, so that a restore can use their addresses again.
func (r *Router) Vacate(uid string) error {
	ep, err := r.endpoint(uid)
	if err != nil {
		return err
	}
	return ep.use(func() error {
		if err := ep.shut(); err != nil {
			return err
		}
		all := func(connectionID, uint8) bool { return true }
		_ = ep.destroy(1<<tcpTimeWait, all) // Linux 5 can't, and they end within a minute
		return ep.destroy(unfinished, all)
	})
}

// destroy ends the chosen TCP connections in a set of states. The caller holds op.
func (ep *endpoint) destroy(states uint32, chosen func(id connectionID, family uint8) bool) error {
	conn, err := nl.GetNetlinkSocketAt(ep.ns, netns.None(), unix.NETLINK_INET_DIAG)
	if err != nil {
		return err
	}
	defer conn.Close()
	diag := tcpDiag{conn}
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
		ids, err := diag.inStates(family, states)
		for _, id := range ids {
			if err == nil && chosen(id, family) {
				err = diag.destroy(family, id)
			}
		}
		if err != nil {
			return fmt.Errorf("ending the connections of pod %s: %w", ep.uid, err)
		}
	}
	return nil
}

// TakeHeld empties the hold of a pod that has no socket, and shuts its egress. Later packets are held again.
func (r *Router) TakeHeld(uid string) (held Packets, err error) {
	ep, err := r.endpoint(uid)
	if err != nil {
		return nil, err
	}
	err = ep.use(func() error {
		if err := ep.shut(); err != nil {
			return err
		}
		tap, err := openTap(r.ns, ep.device, unicastToPod()...)
		if err != nil {
			return err
		}
		defer r.closing.Go(tap.close)
		var errs []error
		for _, addr := range ep.addrs {
			errs = append(errs, r.pass(ep, addr), r.queue(ep, addr))
		}
		held, err = tap.waiting()
		return errors.Join(append(errs, err)...)
	})
	return held, wrap(err, "taking the packets of pod %s out of its hold", uid)
}

// IP returns the IP packet in the frame with that index.
func (all Packets) IP(i int) []byte { return all[i][min(ipAt, len(all[i])):] }

// A StandIn sends packets in the place of a pod, also while its egress is shut. They pass the host's filters and NAT like the pod's own.
type StandIn struct{ fd, eth0 int }

// OpenStandIn returns a stand-in for a local pod. It keeps the pod's namespace alive until it is closed.
func (r *Router) OpenStandIn(uid string) (*StandIn, error) {
	c, err := r.Cutover(uid, "")
	if err != nil {
		return nil, err
	}
	s := &StandIn{eth0: c.eth0}
	err = c.ep.use(func() error {
		return inside(c.ep.ns, func() (err error) {
			s.fd, err = unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
			return err
		})
	})
	if err != nil {
		return nil, fmt.Errorf("opening a packet socket for pod %s: %w", uid, err)
	}
	return s, nil
}

// Send sends an IP packet whose destination is to.
func (s *StandIn) Send(to netip.Addr, packet []byte) error {
	protocol := []byte{unix.ETH_P_IP >> 8, unix.ETH_P_IP & 0xff}
	if to.Is6() {
		protocol = []byte{unix.ETH_P_IPV6 >> 8, unix.ETH_P_IPV6 & 0xff}
	}
	gateway := &unix.SockaddrLinklayer{Protocol: binary.NativeEndian.Uint16(protocol), Ifindex: s.eth0}
	gateway.Halen = uint8(copy(gateway.Addr[:], gatewayMAC()))
	return unix.Sendto(s.fd, packet, 0, gateway)
}

// Close blocks for a kernel grace period.
func (s *StandIn) Close() error { return unix.Close(s.fd) }
