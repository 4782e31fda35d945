package preflight

import (
	"slices"
	"strings"

	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/preserve"
)

// protocols returns the protocols that CRIU dumps (criu/sockets.c, dump_socket; criu/sk-inet.c, can_dump_ipproto). The names
// are the values of a socket's system.sockprotoname attribute.
func protocols() []string {
	return []string{
		"TCP", "TCPv6", "UDP", "UDPv6", "UDP-Lite", "UDPLITEv6", "RAW", "RAWv6", "PING", "PINGv6",
		"UNIX", "UNIX-STREAM", "NETLINK", "PACKET",
	}
}

// socketRef is a socket's descriptor in one of the processes that hold it.
type socketRef struct {
	process    *process
	descriptor descriptor
}

// checkSockets checks all sockets of the pod.
func (sc *scanner) checkSockets(ns netns.NsHandle) error {
	known, err := listSockets(ns)
	if err != nil {
		return err
	}
	sc.report.Sockets = len(sc.ends)
	sc.report.TalksToItself = known.internal || len(sc.containers) > 1
	for ino, e := range sc.ends {
		s, ok := known.byInode[ino]
		protocol := e.protocol()
		sc.report.IPv6 = sc.report.IPv6 || strings.HasSuffix(protocol, "v6")
		sc.checkOpenPorts(e.process, protocol, s.port)
		if slices.ContainsFunc([]string{"TCP", "UDP", "RAW", "PING"}, func(ip string) bool { return strings.HasPrefix(protocol, ip) }) {
			sc.relies(e.process, preserve.SocketState)
		}
		if !sc.checkProtocol(e.process, protocol, ok) || !ok {
			continue
		}
		switch s.family {
		case unix.AF_UNIX:
			sc.checkUnix(e.process, s, known)
		case unix.AF_NETLINK:
			sc.checkNetlink(e.process, s)
		default:
			sc.report.Listens = sc.report.Listens || s.state == tcpListen
			sc.checkTCP(e.process, s, known)
			if s.internal && strings.HasPrefix(protocol, "TCP") {
				sc.relies(e.process, preserve.LoopbackTCP)
			}
		}
	}
	return sc.checkSocketState(known)
}

// protocol returns the kernel's name for the socket's protocol, or "" if the socket was closed.
func (e socketRef) protocol() string {
	path := e.process.link(e.descriptor.fd)
	name := make([]byte, 64)
	n, err := unix.Getxattr(path, "system.sockprotoname", name)
	if link, linkErr := readLink(path); err != nil || linkErr != nil || link != e.descriptor.link {
		return ""
	}
	return strings.TrimRight(string(name[:n]), "\x00")
}

// checkProtocol reports whether the socket needs further checks. A unix socket that is not listed in the pod's network
// namespace belongs to another one.
func (sc *scanner) checkProtocol(p *process, protocol string, listed bool) bool {
	switch {
	case protocol == "":
		return false
	case strings.HasPrefix(protocol, "MPTCP"):
		sc.refuse(p, "restart it with MPTCP disabled: sysctl net.mptcp.enabled=0, which is the default in a pod (Go programs: GODEBUG=multipathtcp=0)",
			"it has an MPTCP socket")
	case strings.HasPrefix(protocol, "UNIX") && !listed:
		sc.refuseIfPersistent(p, "close the socket", "it has a unix socket from another network namespace")
	case !slices.Contains(protocols(), protocol):
		sc.refuse(p, "use TCP, UDP or unix sockets", "it has a socket of type %s", strings.TrimPrefix(protocol, "AF_"))
	default:
		return true
	}
	return false
}

// checkTCP checks an IP socket (criu/sk-inet.c, can_dump_inet_sk).
func (sc *scanner) checkTCP(p *process, s socket, known sockets) {
	switch {
	case s.ulp == "tls": // libsoccr ignores kTLS, so the restored connection would be unencrypted
		sc.refuse(p, "disable kernel TLS in the program (nginx: ssl_conf_command Options -KTLS)", "it has a connection that uses kernel TLS (kTLS)")
	case s.ulp != "":
		sc.refuse(p, "disable "+s.ulp+" in the program", "it has a TCP connection with the upper-layer protocol %s", s.ulp)
	case s.md5:
		sc.refuse(p, "close the connection, or run the program outside a pod", "it has a TCP connection with MD5 signatures")
	case s.state == tcpSynReceived:
		sc.refuseIfPersistent(p, "disable TCP Fast Open", "it has a half-open connection")
	case s.state == tcpListen && s.waiting > 0:
		// A busy server always has a backlog. Only a connection that stays in it is an obstacle.
		for _, waiting := range known.waiting[s.port] {
			kind := preserve.AcceptQueues
			if waiting.internal {
				kind = preserve.WaitingConnections
			}
			if !sc.keepsWaiting(p, waiting.ends, kind) {
				sc.refuseIfSame(p, waiting.ends, fixWaiting, "it has connections that are waiting on port %d to be accepted, and this node can't read them", s.port)
			}
		}
	}
}

// keepsWaiting reports whether a dump can save a connection that waits to be accepted. of identifies it.
func (sc *scanner) keepsWaiting(p *process, of string, kind preserve.Kind) bool {
	if sc.readsBacklog == nil || !sc.readsBacklog() {
		return false
	}
	sc.reliesIfSame(p, of, kind)
	return true
}

// checkNetlink checks a netlink socket (criu/sk-netlink.c, dump_one_netlink_fd).
func (sc *scanner) checkNetlink(p *process, s socket) {
	switch {
	case s.groups > 1:
		sc.refuse(p, "close the socket, and subscribe only to the first 32 groups", "it listens to netlink groups above 32")
	case s.groups > 0 && s.address == 0:
		sc.refuse(p, "bind the socket, or close it", "it has a netlink socket with groups and no address")
	case s.routes:
		// A move blocks the pod's egress with a route, so an event is queued on this socket when CRIU dumps it.
		if !sc.events {
			sc.refuse(p, "configure it not to watch the network: a pod's network never changes", "it listens for route changes, and a move causes one")
		}
	case s.waiting > 0:
		sc.refuseIfPersistent(p, "wait until the program reads them", "it has unread events on a netlink socket")
	}
}
