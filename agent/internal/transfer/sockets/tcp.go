package sockets

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink/nl"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/conntrack"
)

// States of a TCP socket (include/net/tcp_states.h in the kernel). Unix sockets use them too.
const (
	stateEstablished = unix.BPF_TCP_ESTABLISHED
	stateSynReceived = unix.BPF_TCP_SYN_RECV
	stateFinWait1    = unix.BPF_TCP_FIN_WAIT1
	stateFinWait2    = unix.BPF_TCP_FIN_WAIT2
	stateCloseWait   = unix.BPF_TCP_CLOSE_WAIT
	stateLastAck     = unix.BPF_TCP_LAST_ACK
	stateClosing     = unix.BPF_TCP_CLOSING
	stateListen      = unix.BPF_TCP_LISTEN
)

// tcpSocket is the kernel's description of a TCP socket.
type tcpSocket struct {
	endpoints
	state  uint8
	cookie uint64
	inode  uint32 // 0 if it was not accepted yet, or was closed
	unread uint32 // for a listener, the length of its accept queue
	unsent uint32 // or unacknowledged; for a listener, its backlog
}

// endpoints identify one end of a connection.
type endpoints struct{ local, remote netip.AddrPort }

// sentFIN reports whether the socket was shut down for writing before its peer was.
func (s tcpSocket) sentFIN() bool { return s.state == stateFinWait1 || s.state == stateFinWait2 }

// tcpSockets are the TCP sockets of a pod.
type tcpSockets struct {
	listeners   []tcpSocket
	connections map[endpoints]tcpSocket
	nat         conntrack.Translation // of the pod's own packet filter
}

// otherEnd returns how the peer of a socket knows their connection.
func (all tcpSockets) otherEnd(s tcpSocket) endpoints {
	received := all.nat.Apply(conntrack.Tuple{Src: s.local, Dst: s.remote})
	return endpoints{received.Dst, received.Src}
}

// internal reports whether a connection stays inside the pod.
func (all tcpSockets) internal(s tcpSocket) bool {
	peer := all.otherEnd(s)
	_, hasPeer := all.connections[peer]
	return hasPeer || peer.local.Addr().IsLoopback() || s.local.Addr().IsLoopback() || peer.local.Addr() == s.local.Addr()
}

// listTCP lists the pod's TCP sockets with sock_diag(7), except those in TIME_WAIT, which can be very many.
func (p Pod) listTCP() (tcpSockets, error) {
	all := tcpSockets{connections: map[endpoints]tcpSocket{}}
	ns, err := netns.GetFromPath(p.NetNS)
	if err != nil {
		return all, fmt.Errorf("opening the pod's network namespace: %w", err)
	}
	defer ns.Close()
	conn, err := nl.GetNetlinkSocketAt(ns, netns.None(), unix.NETLINK_INET_DIAG)
	if err != nil {
		return all, fmt.Errorf("listing the pod's TCP sockets: %w", err)
	}
	defer conn.Close()
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
		const states = (1<<(unix.BPF_TCP_CLOSING+1) - 1) &^ (1<<unix.BPF_TCP_TIME_WAIT | 1<<unix.BPF_TCP_CLOSE)
		body := make([]byte, 56) // struct inet_diag_req_v2
		body[0], body[1] = family, unix.IPPROTO_TCP
		binary.NativeEndian.PutUint32(body[4:], states)
		request := nl.NewNetlinkRequest(nl.SOCK_DIAG_BY_FAMILY, unix.NLM_F_DUMP)
		request.Sockets = map[int]*nl.SocketHandle{unix.NETLINK_INET_DIAG: {Socket: conn}}
		request.AddRawData(body)
		answers, err := request.Execute(unix.NETLINK_INET_DIAG, 0)
		for i := 0; i < len(answers) && err == nil; i++ {
			err = all.add(answers[i])
		}
		if err != nil {
			return all, fmt.Errorf("listing the pod's TCP sockets: %w", err)
		}
	}
	return all, nil
}

// add parses a struct inet_diag_msg.
func (all *tcpSockets) add(m []byte) error {
	if len(m) < 72 {
		return errors.New("the kernel's answer is too short")
	}
	endpoint := func(address, port []byte) netip.AddrPort {
		ip := netip.AddrFrom4([4]byte(address))
		if m[0] == unix.AF_INET6 {
			ip = netip.AddrFrom16([16]byte(address)).Unmap()
		}
		return netip.AddrPortFrom(ip, binary.BigEndian.Uint16(port))
	}
	word := func(at int) uint32 { return binary.NativeEndian.Uint32(m[at:]) }
	s := tcpSocket{
		endpoints: endpoints{endpoint(m[8:], m[4:]), endpoint(m[24:], m[6:])},
		state:     m[1], cookie: uint64(word(44)) | uint64(word(48))<<32, unread: word(56), unsent: word(60), inode: word(68),
	}
	if s.state == stateListen {
		all.listeners = append(all.listeners, s)
	} else {
		all.connections[s.endpoints] = s
	}
	return nil
}
