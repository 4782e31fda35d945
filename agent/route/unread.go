package route

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/inet"
)

// Unread copies the datagrams that a frozen pod has not read, and the deferred SYNs. They are not part of the checkpoint.
// At the target, DeliverOwn passes those to the pod that it has sent itself, and Deliver the others.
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
			if to, ok := ep.addressFor(from.Addr(), addrOf(s.ID.Source)); ok {
				all = append(all, datagram(ep.addrs[0], from, netip.AddrPortFrom(to, s.ID.SourcePort), data))
			}
		})
	})
	return all, wrap(errors.Join(unread, err), "reading what pod %s has not read", uid)
}

// addressFor returns the address that a sender has used for a socket that is bound to another. It returns false if the pod has none.
func (ep *endpoint) addressFor(from, bound netip.Addr) (to netip.Addr, ok bool) {
	if ep.internal(from) {
		if ep.internal(bound) && familyOf(bound) == familyOf(from) {
			return bound, true
		}
		return from, true
	}
	for _, addr := range ep.addrs {
		if familyOf(from) == familyOf(addr) {
			to, ok = addr, true
		}
	}
	return to, ok
}

// DeliverOwn gives a local pod the unread datagrams that can't arrive over its network device: those from the pod itself, and those
// for a socket that has since connected to another peer. It returns the rest. The pod must not run yet. pids returns its processes.
func (r *Router) DeliverOwn(ctx context.Context, uid string, unread Packets, pids func() []int) (rest Packets, err error) {
	ep, err := r.endpoint(uid)
	if err != nil {
		return nil, err
	}
	sockets, err := ep.datagramSockets()
	if err != nil {
		return nil, err
	}
	var own Packets
	ports := byPort(sockets)
	for _, frame := range unread {
		if ep.sent(frame) || ports.refusing(frame) != nil {
			own = append(own, frame)
		} else {
			rest = append(rest, frame)
		}
	}
	if len(own) == 0 {
		return rest, nil
	}
	room, err := ep.makeRoom(pids(), sockets) // the same data can take more space than it did
	err = errors.Join(err, ep.use(func() error { return ep.requeue(own, ports, room.pids) }), room.Close(ctx, 0))
	return rest, wrap(err, "giving pod %s its own datagrams back", uid)
}

// sent reports whether a frame is a datagram from the pod itself.
func (ep *endpoint) sent(frame []byte) bool {
	from, _, ok := datagramAddresses(frame)
	return ok && ep.internal(from.Addr())
}

// inject sends a datagram for the pod over its loopback device, and ignores any other frame. The caller is in the pod's namespace.
func (ep *endpoint) inject(frame []byte) error {
	if _, to, ok := datagramAddresses(frame); ok && ep.internal(to.Addr()) {
		return inet.Inject(to.Addr(), frame[ipAt:], 0)
	}
	return nil
}

// ipAt is the offset of the IP header in a frame.
const ipAt = vnetHeader + 14

// datagramAddresses returns the addresses in a frame as [datagram] builds it. It returns false for any other.
func datagramAddresses(frame []byte) (from, to netip.AddrPort, ok bool) {
	if len(frame) < ipAt+28 || [vnetHeader]byte(frame) != [vnetHeader]byte{} {
		return from, to, false
	}
	join := func(address, port []byte) netip.AddrPort {
		addr, _ := netip.AddrFromSlice(address)
		return netip.AddrPortFrom(addr, binary.BigEndian.Uint16(port))
	}
	switch ip := frame[ipAt:]; {
	case ip[0] == 0x45 && ip[9] == unix.IPPROTO_UDP:
		return join(ip[12:16], ip[20:]), join(ip[16:20], ip[22:]), true
	case ip[0] == 0x60 && ip[6] == unix.IPPROTO_UDP && len(ip) >= 48:
		return join(ip[8:24], ip[40:]), join(ip[24:40], ip[42:]), true
	}
	return from, to, false
}

// peekAll calls show for each datagram in a socket's queue without removing it.
func peekAll(fd int, show func(from netip.AddrPort, data []byte)) error {
	// The error queue counts as unread too, and a peek would clear the socket's pending error.
	state := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
	if _, err := unix.Poll(state, 0); (err == nil || errors.Is(err, unix.EINTR)) && state[0].Revents&unix.POLLIN == 0 {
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
	length, ethertype := uint16(8+len(data)), uint16(unix.ETH_P_IPV6)
	if to.Addr().Is4() {
		ethertype = unix.ETH_P_IP
	}
	udp := be.AppendUint16(be.AppendUint16(be.AppendUint16(nil, from.Port()), to.Port()), length) // RFC 768
	udp = append(append(udp, 0, 0), data...)
	sum := inet.TransportChecksum(from.Addr(), to.Addr(), unix.IPPROTO_UDP, udp)
	if sum == 0 { // 0 would mean no checksum
		sum = 0xffff
	}
	be.PutUint16(udp[6:], sum)
	return slices.Concat(make([]byte, vnetHeader), podMAC(pod), gatewayMAC(), be.AppendUint16(nil, ethertype), inet.Packet(from.Addr(), to.Addr(), unix.IPPROTO_UDP, udp))
}
