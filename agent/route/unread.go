package route

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/inet"
)

// Unread copies the datagrams that a frozen pod has not read, and the deferred SYNs. They are not part of the checkpoint.
// Deliver passes them to the pod at the target, except datagrams that arrived in fragments. Datagrams that the pod sent to
// itself are left out.
func (r *Router) Unread(uid string, pids []int) (Packets, error) {
	ep, err := r.endpoint(uid)
	if err != nil {
		return nil, err
	}
	sockets, err := ep.datagramSockets()
	if err != nil {
		return nil, err
	}
	for inode, s := range sockets {
		if s.RQueue == 0 {
			delete(sockets, inode)
		}
	}
	var all Packets
	unread := ep.use(func() (err error) { all, err = ep.deferredSYNs(); return err })
	err = withSockets(pids, sockets, func(fd int, s *netlink.Socket) error {
		defer unix.Close(fd) //nolint:errcheck // only read
		return peekAll(fd, func(from netip.AddrPort, data []byte) {
			if to, ok := ep.addressFor(from.Addr()); ok {
				all = append(all, datagram(ep.addrs[0], from, netip.AddrPortFrom(to, s.ID.SourcePort), data))
			}
		})
	})
	return all, wrap(errors.Join(unread, err), "reading what pod %s has not read", uid)
}

// addressFor returns the pod address that the sender from would use. It returns false if the sender is the pod itself.
func (ep *endpoint) addressFor(from netip.Addr) (to netip.Addr, ok bool) {
	for _, addr := range ep.addrs {
		if from == addr || from.IsLoopback() {
			return to, false
		}
		if familyOf(from) == familyOf(addr) {
			to, ok = addr, true
		}
	}
	return to, ok
}

// peekAll calls show for each datagram in a socket's queue without removing it.
func peekAll(fd int, show func(from netip.AddrPort, data []byte)) error {
	// The error queue counts as unread too, and a peek would clear the socket's pending error.
	state := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
	if _, err := unix.Poll(state, 0); err == nil && state[0].Revents&unix.POLLIN == 0 {
		return nil
	}
	before, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PEEK_OFF)
	if err == nil {
		err = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PEEK_OFF, 0) // each peek continues after the previous one
	}
	if err != nil {
		return fmt.Errorf("moving on in a queue: %w", err)
	}
	defer unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PEEK_OFF, before) //nolint:errcheck // it took another value just now
	buf, control := make([]byte, 64<<10), make([]byte, 64)
	for failed := 0; ; {
		n, more, _, from, err := unix.Recvmsg(fd, buf, control, unix.MSG_PEEK|unix.MSG_DONTWAIT)
		if errors.Is(err, unix.EAGAIN) {
			return nil
		}
		if err != nil { // usually a pending error from an earlier send, reported once before the datagrams
			if failed++; failed > 10 {
				return fmt.Errorf("looking into a queue: %w", err)
			}
			continue
		}
		var sender netip.AddrPort
		switch from := from.(type) {
		case *unix.SockaddrInet4:
			sender = netip.AddrPortFrom(netip.AddrFrom4(from.Addr), uint16(from.Port))
		case *unix.SockaddrInet6:
			sender = netip.AddrPortFrom(netip.AddrFrom16(from.Addr).Unmap(), uint16(from.Port))
		}
		data, size := buf[:n], joined(control[:more])
		for ; size > 0 && len(data) > size; data = data[size:] {
			show(sender, data[:size])
		}
		show(sender, data)
	}
}

// joined returns the segment size if the kernel coalesced several datagrams (udp(7), UDP_GRO), and otherwise 0.
func joined(control []byte) int {
	all, _ := unix.ParseSocketControlMessage(control)
	for _, m := range all {
		if m.Header.Level == unix.SOL_UDP && m.Header.Type == unix.UDP_GRO && len(m.Data) >= 4 {
			return int(binary.NativeEndian.Uint32(m.Data))
		}
	}
	return 0
}

// datagram builds the frame for a UDP datagram to a pod. The pod argument is the pod's first address.
func datagram(pod netip.Addr, from, to netip.AddrPort, data []byte) []byte {
	be := binary.BigEndian
	p := make([]byte, vnetHeader, vnetHeader+14+40+8+len(data))
	p = append(append(p, podMAC(pod)...), gatewayMAC()...)
	length := uint16(8 + len(data))
	addresses := append(from.Addr().AsSlice(), to.Addr().AsSlice()...)
	if to.Addr().Is4() {
		ip := append([]byte{0x45, 0, 0, 0, 0, 0, 0, 0, 64, unix.IPPROTO_UDP, 0, 0}, addresses...) // RFC 791, section 3.1
		be.PutUint16(ip[2:], 20+length)
		be.PutUint16(ip[10:], inet.Checksum(ip))
		p = append(be.AppendUint16(p, unix.ETH_P_IP), ip...)
	} else {
		p = append(be.AppendUint16(p, unix.ETH_P_IPV6), 0x60, 0, 0, 0) // RFC 8200, section 3
		p = append(append(be.AppendUint16(p, length), unix.IPPROTO_UDP, 64), addresses...)
	}
	udp := be.AppendUint16(be.AppendUint16(be.AppendUint16(nil, from.Port()), to.Port()), length) // RFC 768
	udp = append(append(udp, 0, 0), data...)
	sum := inet.TransportChecksum(from.Addr(), to.Addr(), unix.IPPROTO_UDP, udp)
	if sum == 0 { // 0 would mean no checksum
		sum = 0xffff
	}
	be.PutUint16(udp[6:], sum)
	return append(p, udp...)
}
