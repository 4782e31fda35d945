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
	from, to, _ := datagramAddresses(frame) // no socket has the port 0 of other frames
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

// whileConnected gives a UDP socket another peer during a call. Disconnecting it instead would release a port that the kernel chose.
func whileConnected(pids []int, s *netlink.Socket, peer netip.AddrPort, call func() error) error {
	var temporary unix.Sockaddr = &unix.SockaddrInet6{Addr: peer.Addr().As16(), Port: int(peer.Port())}
	if peer.Addr().Is4() { // an IPv6 socket takes this too
		temporary = &unix.SockaddrInet4{Addr: peer.Addr().As4(), Port: int(peer.Port())}
	}
	return withSockets(pids, map[uint32]*netlink.Socket{s.INode: s}, func(fd int, _ *netlink.Socket) error {
		defer unix.Close(fd) //nolint:errcheck // a duplicate
		original, err := unix.Getpeername(fd)
		if err != nil {
			return err
		}
		return errors.Join(unix.Connect(fd, temporary), call(), unix.Connect(fd, original))
	})
}
