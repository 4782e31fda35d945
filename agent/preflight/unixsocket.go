package preflight

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/preserve"
)

// checkUnix checks that a unix socket's peer is in the pod (criu/sk-unix.c, dump_one_unix_fd; agent/internal/transfer/sockets).
func (sc *scanner) checkUnix(p *process, s socket, known sockets) {
	if s.name != "" {
		sc.report.TalksToItself = true
		sc.relies(p, preserve.UnixIdentity)
		sc.checkPaths(s)
	}
	switch {
	case s.peer != 0:
		sc.checkPeer(p, s, known)
	case s.state == tcpEstablished && s.kind != unix.SOCK_DGRAM:
		sc.checkWaiting(p, s, known)
	case s.state == tcpListen && len(s.pending) > 0:
		sc.checkInFlight(s, "a connection to its unix socket%s that is not accepted yet")
		if slices.Contains(s.pending, 0) && !sc.keepsWaiting(p, fmt.Sprint(s.ino), preserve.WaitingConnections) {
			sc.refuseIfPersistent(p, fixWaiting, "a client of its unix socket %s disconnected before it was accepted", s.name)
		}
	}
}

const (
	fixUnix    = "use TCP instead, or close the connection"
	fixWaiting = "wait until the program accepts its connections, or use a kernel with CONFIG_DEBUG_INFO_BTF"
)

// holds reports whether a container has a socket open.
func (sc *scanner) holds(c *container, ino uint64) bool {
	return slices.ContainsFunc(sc.objects[object{"socket", ino}], func(q *process) bool { return q.container == c })
}

func (sc *scanner) checkPeer(p *process, s socket, known sockets) {
	if sc.holds(p.container, uint64(s.peer)) {
		return
	}
	peer, here := known.byInode[uint64(s.peer)]
	name := cmp.Or(peer.name, s.name)
	if _, inPod := sc.ends[uint64(s.peer)]; inPod {
		sc.reliesIfSame(p, fmt.Sprint(s.ino), preserve.SidecarSockets)
		const where = "a unix socket%s that it shares with another container"
		sc.checkInFlight(s, where)
		if peer.peer != s.ino { // a datagram socket that many can send to
			sc.checkInFlight(peer, where)
		}
		return
	}
	if !here {
		name = cmp.Or(sc.outsideName(s.peer), name)
	}
	// A peer that was accepted during the scan looks the same, so only one socket that stays like this counts.
	sc.refuseIfSame(p, fmt.Sprint(s.ino), fixUnix, "it has a unix socket%s connected to a process outside the pod", named(name))
}

// checkInFlight refuses descriptors that wait in a socket's queue. where is a format for the socket's name.
func (sc *scanner) checkInFlight(s socket, where string) {
	e, open := sc.ends[uint64(s.ino)]
	if !open {
		return
	}
	info, _ := e.process.fdinfo(e.descriptor.fd) // it may have been closed
	if n := field(info, "scm_fds"); n != "" && n != "0" {
		sc.refuseIfSame(e.process, fmt.Sprint(s.ino), "wait until the program has received them", "it has unread descriptors in "+where, named(s.name))
	}
}

// checkWaiting checks a connection that was not accepted yet, or whose peer is gone.
func (sc *scanner) checkWaiting(p *process, s socket, known sockets) {
	for ino, listener := range known.byInode {
		if !slices.Contains(listener.pending, s.ino) {
			continue
		}
		if _, inPod := sc.ends[ino]; !inPod {
			sc.refuseIfPersistent(p, fixUnix, "it is waiting to be accepted on the unix socket %s outside the pod", listener.name)
			return
		}
		if !sc.holds(p.container, ino) {
			sc.reliesIfSame(p, fmt.Sprint(s.ino), preserve.SidecarSockets)
		}
		if s.unread && !sc.keepsWaiting(p, fmt.Sprint(s.ino), preserve.WaitingConnections) {
			sc.refuseIfSame(p, fmt.Sprint(s.ino), fixWaiting, "it has sent data to the unix socket %s, which has not accepted the connection", listener.name)
		}
		return
	}
	const both = 3 // RCV_SHUTDOWN and SEND_SHUTDOWN
	if s.shut != both {
		sc.refuseIfSame(p, fmt.Sprint(s.ino), "close the socket", "it has a unix connection whose other end is gone")
	}
}

// outsideName looks up a socket's name in this process's network namespace.
func (sc *scanner) outsideName(ino uint32) string {
	ns, err := netns.Get()
	if err != nil {
		return ""
	}
	defer ns.Close()
	all, err := listSockets(ns)
	if err != nil {
		return ""
	}
	return all.byInode[uint64(ino)].name
}

func named(name string) string {
	if name == "" {
		return ""
	}
	return " (" + name + ")"
}
