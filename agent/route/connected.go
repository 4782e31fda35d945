package route

import (
	"errors"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// udpPorts has a pod's UDP sockets by their port.
type udpPorts map[uint16][]*netlink.Socket

func byPort(sockets map[uint32]*netlink.Socket) udpPorts {
	ports := udpPorts{}
	for _, s := range sockets {
		ports[s.ID.SourcePort] = append(ports[s.ID.SourcePort], s)
	}
	return ports
}

// refusing returns the socket that an unread datagram was queued at, if that has since connected to another peer. It returns nil
// if any socket takes the datagram.
func (ports udpPorts) refusing(frame []byte) (connected *netlink.Socket) {
	from, to, ok := datagramAddresses(frame)
	if !ok {
		return nil
	}
	for _, s := range ports[to.Port()] {
		switch local, peer := addrOf(s.ID.Source), netip.AddrPortFrom(addrOf(s.ID.Destination), s.ID.DestinationPort); {
		case local != to.Addr() && !local.IsUnspecified():
		case peer.Port() == 0 || peer == from:
			return nil
		default:
			connected = s
		}
	}
	return connected
}

// requeue injects datagrams in order, also into sockets that would refuse them. The caller holds op.
func (ep *endpoint) requeue(all Packets, ports udpPorts, pids []int) error {
	refusing, fds := map[uint32]*netlink.Socket{}, map[*netlink.Socket]int{}
	for _, frame := range all {
		if s := ports.refusing(frame); s != nil {
			refusing[s.INode] = s
		}
	}
	err := withSockets(pids, refusing, func(fd int, s *netlink.Socket) error { fds[s] = fd; return nil })
	err = errors.Join(err, inside(ep.ns, func() (err error) {
		for _, frame := range all {
			if fd, ok := fds[ports.refusing(frame)]; ok {
				err = ep.injectConnected(fd, frame)
			} else {
				err = ep.inject(frame)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}))
	for _, fd := range fds {
		err = errors.Join(err, unix.Close(fd))
	}
	return err
}

// injectConnected connects a UDP socket to a datagram's sender while it injects the datagram. Disconnecting the socket instead would
// release a port that the kernel chose.
func (ep *endpoint) injectConnected(fd int, frame []byte) error {
	from, _, _ := datagramAddresses(frame) // only a datagram has a refusing socket
	var sender unix.Sockaddr = &unix.SockaddrInet6{Addr: from.Addr().As16(), Port: int(from.Port())}
	if from.Addr().Is4() { // an IPv6 socket takes this too
		sender = &unix.SockaddrInet4{Addr: from.Addr().As4(), Port: int(from.Port())}
	}
	peer, err := unix.Getpeername(fd)
	if err != nil {
		return err
	}
	return errors.Join(unix.Connect(fd, sender), ep.inject(frame), unix.Connect(fd, peer))
}
