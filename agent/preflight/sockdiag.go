package preflight

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"syscall"

	"github.com/vishvananda/netlink/nl"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// The kernel's socket diagnostics (sock_diag(7)): linux/inet_diag.h, unix_diag.h, netlink_diag.h, packet_diag.h.
const (
	diagRequest = 20 // SOCK_DIAG_BY_FAMILY

	inetInfo    = 1 << (2 - 1) // INET_DIAG_INFO; needed to get the MD5 and TLS attributes
	inetULP     = 19           // INET_DIAG_ULP_INFO
	inetULPName = 1            // INET_ULP_INFO_NAME
	inetMD5     = 18           // INET_DIAG_MD5SIG

	unixShow    = 0x1 | 0x4 | 0x8 | 0x10 // UDIAG_SHOW_NAME, PEER, ICONS, RQLEN
	unixName    = 0
	unixPeer    = 2
	unixPending = 3 // UNIX_DIAG_ICONS: clients that wait to be accepted
	unixQueues  = 4 // UNIX_DIAG_RQLEN
	unixShut    = 6

	netlinkAll    = 0xff      // NDIAG_PROTO_ALL
	netlinkShow   = 0x1 | 0x2 // NDIAG_SHOW_MEMINFO, GROUPS
	netlinkMemory = 0
	netlinkGroups = 1

	attributeKind = 0x3fff // NLA_TYPE_MASK in linux/netlink.h
)

// States of connections (include/net/tcp_states.h); unix sockets use them too.
const (
	tcpEstablished = 1
	tcpSynReceived = 3
	tcpTimeWait    = 6
	tcpListen      = 10
)

// socket is the kernel's description of a socket.
type socket struct {
	family, state, kind uint8
	ino                 uint32
	waiting             uint32 // for a listener, connections not yet accepted; for a netlink socket, unread bytes
	internal            bool   // a TCP connection of the pod to itself

	ulp  string // TCP upper-layer protocol, such as "tls"
	md5  bool   // TCP MD5 signatures are on
	port uint16 // local port
	ends string // both ports and addresses, to identify a connection

	name    string // of a unix socket
	peer    uint32
	pending []uint32
	shut    uint8
	unread  bool // its peer has not read all that it has sent

	groups  int  // number of 32-bit words in its netlink group mask
	routes  bool // it listens for route changes
	address uint32
}

// sockets are the TCP, UDP, unix and netlink sockets of a network namespace.
type sockets struct {
	byInode map[uint64]socket
	waiting map[uint16][]socket // TCP connections not yet accepted, by their listener's port
	// internal means that the pod is connected to itself over IP, or recently was.
	internal bool
}

func (s *sockets) add(x socket) {
	const closeWait = 8
	s.internal = s.internal || x.internal
	switch {
	case x.ino != 0:
		s.byInode[uint64(x.ino)] = x
	case x.port != 0 && (x.state == tcpEstablished || x.state == closeWait):
		s.waiting[x.port] = append(s.waiting[x.port], x)
	}
}

// listSockets lists the sockets of a network namespace.
func listSockets(ns netns.NsHandle) (sockets, error) {
	all := sockets{byInode: map[uint64]socket{}, waiting: map[uint16][]socket{}}
	conn, err := nl.GetNetlinkSocketAt(ns, netns.None(), unix.NETLINK_INET_DIAG)
	if err != nil {
		return all, fmt.Errorf("listing the pod's sockets: %w", err)
	}
	defer conn.Close()
	const everyState = 0xffffffff
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
		for _, protocol := range []uint8{unix.IPPROTO_TCP, unix.IPPROTO_UDP} {
			request := make([]byte, 56) // struct inet_diag_req_v2
			request[0], request[1], request[2] = family, protocol, inetInfo
			nl.NativeEndian().PutUint32(request[4:], everyState)
			if err := diagDump(conn, request, parseInet, all.add); err != nil {
				return all, err
			}
		}
	}
	request := make([]byte, 24) // struct unix_diag_req
	request[0] = unix.AF_UNIX
	nl.NativeEndian().PutUint32(request[4:], everyState)
	nl.NativeEndian().PutUint32(request[12:], unixShow)
	if err := diagDump(conn, request, parseUnix, all.add); err != nil {
		return all, err
	}
	request = make([]byte, 20) // struct netlink_diag_req
	request[0], request[1] = unix.AF_NETLINK, netlinkAll
	nl.NativeEndian().PutUint32(request[8:], netlinkShow)
	err = diagDump(conn, request, parseNetlink, all.add)
	return all, err
}

// diagDump sends one dump request. If the kernel lacks the diag module, the result is empty.
func diagDump(conn *nl.NetlinkSocket, request []byte, parse func([]byte) (socket, error), add func(socket)) error {
	req := nl.NewNetlinkRequest(diagRequest, unix.NLM_F_DUMP)
	req.Sockets = map[int]*nl.SocketHandle{unix.NETLINK_INET_DIAG: {Socket: conn}}
	req.AddRawData(request)
	var bad error
	err := req.ExecuteIter(unix.NETLINK_INET_DIAG, 0, func(msg []byte) bool {
		var s socket
		if s, bad = parse(msg); bad == nil {
			add(s)
		}
		return bad == nil
	})
	if errors.Is(err, unix.ENOENT) || errors.Is(err, nl.ErrDumpInterrupted) {
		err = nil
	}
	if err = errors.Join(err, bad); err != nil {
		return fmt.Errorf("listing the pod's sockets of family %d: %w", request[0], err)
	}
	return nil
}

var errShort = errors.New("the kernel's answer is too short")

// parseAttributes pads the last attribute, because the library panics without the padding.
func parseAttributes(b []byte) ([]syscall.NetlinkRouteAttr, error) {
	padding := make([]byte, -len(b)&(unix.RTA_ALIGNTO-1))
	return nl.ParseRouteAttr(append(slices.Clip(b), padding...))
}

func parseInet(msg []byte) (socket, error) {
	const header = 72 // struct inet_diag_msg
	if len(msg) < header {
		return socket{}, errShort
	}
	order := nl.NativeEndian()
	s := socket{
		family: msg[0], state: msg[1], waiting: order.Uint32(msg[56:]), ino: order.Uint32(msg[68:]),
		port: binary.BigEndian.Uint16(msg[4:]), ends: string(msg[4:40]),
	}
	local, remote := netip.AddrFrom16([16]byte(msg[8:])), netip.AddrFrom16([16]byte(msg[24:]))
	if s.family == unix.AF_INET {
		local, remote = netip.AddrFrom4([4]byte(msg[8:])), netip.AddrFrom4([4]byte(msg[24:]))
	}
	s.internal = !remote.IsUnspecified() && (remote == local || remote.IsLoopback())
	// TIME_WAIT lasts 60 s. Only its first second is a sign of short connections so frequent that the freeze may meet one.
	const recent = 59_000 // ms left
	if s.state == tcpTimeWait && order.Uint32(msg[52:]) < recent {
		s.internal = false
	}
	attributes, err := parseAttributes(msg[header:])
	if err != nil {
		return s, err
	}
	for _, a := range attributes {
		switch a.Attr.Type & attributeKind {
		case inetMD5:
			s.md5 = len(a.Value) > 0
		case inetULP:
			s.ulp = nested(a, inetULPName)
		}
	}
	return s, nil
}

// nested reads a string from a nested attribute.
func nested(a syscall.NetlinkRouteAttr, kind uint16) string {
	inner, err := parseAttributes(a.Value)
	if err != nil {
		return ""
	}
	for _, i := range inner {
		if i.Attr.Type&attributeKind == kind {
			return unix.ByteSliceToString(i.Value)
		}
	}
	return ""
}

func parseUnix(msg []byte) (socket, error) {
	const header = 16 // struct unix_diag_msg
	if len(msg) < header {
		return socket{}, errShort
	}
	order := nl.NativeEndian()
	s := socket{family: msg[0], kind: msg[1], state: msg[2], ino: order.Uint32(msg[4:])}
	attributes, err := parseAttributes(msg[header:])
	if err != nil {
		return s, err
	}
	for _, a := range attributes {
		switch {
		case a.Attr.Type == unixName && len(a.Value) > 0:
			s.name = strings.TrimRight(string(a.Value), "\x00")
			if a.Value[0] == 0 { // in the abstract namespace
				s.name = "@" + s.name[min(1, len(s.name)):]
			}
		case a.Attr.Type == unixPeer && len(a.Value) >= 4:
			s.peer = order.Uint32(a.Value)
		case a.Attr.Type == unixPending:
			s.pending = words(a.Value, order)
		case a.Attr.Type == unixQueues && len(a.Value) >= 8:
			s.unread = order.Uint32(a.Value[4:]) > 0
		case a.Attr.Type == unixShut && len(a.Value) > 0:
			s.shut = a.Value[0]
		}
	}
	return s, nil
}

// routeGroups is the mask of the IPv4 and IPv6 route change groups (linux/rtnetlink.h).
const routeGroups = 1<<(unix.RTNLGRP_IPV4_ROUTE-1) | 1<<(unix.RTNLGRP_IPV6_ROUTE-1)

func parseNetlink(msg []byte) (socket, error) {
	const header = 28 // struct netlink_diag_msg
	if len(msg) < header {
		return socket{}, errShort
	}
	order := nl.NativeEndian()
	s := socket{family: msg[0], state: msg[3], address: order.Uint32(msg[4:]), ino: order.Uint32(msg[16:])}
	attributes, err := parseAttributes(msg[header:])
	if err != nil {
		return s, err
	}
	for _, a := range attributes {
		switch {
		case a.Attr.Type == netlinkMemory && len(a.Value) >= 4:
			s.waiting = order.Uint32(a.Value) // SK_MEMINFO_RMEM_ALLOC comes first
		case a.Attr.Type == netlinkGroups:
			groups := words(a.Value, order)
			s.groups = len(groups)
			s.routes = msg[2] == unix.NETLINK_ROUTE && s.groups > 0 && groups[0]&routeGroups != 0
			if s.groups > 0 && groups[s.groups-1] == 0 {
				s.groups--
			}
		}
	}
	return s, nil
}

func words(b []byte, order binary.ByteOrder) []uint32 {
	var all []uint32
	for ; len(b) >= 4; b = b[4:] {
		all = append(all, order.Uint32(b))
	}
	return all
}
