package preflight

import (
	"cmp"
	"slices"

	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// checkUnix checks that a unix socket's peer is in the same container (criu/sk-unix.c, dump_one_unix_fd).
func (sc *scanner) checkUnix(p *process, s socket, known sockets) {
	switch {
	case s.peer != 0:
		sc.checkPeer(p, s, known)
	case s.state == tcpEstablished && s.kind != unix.SOCK_DGRAM:
		sc.checkWaiting(p, s, known)
	case s.state == tcpListen && slices.Contains(s.pending, 0):
		sc.refuseIfPersistent(p, "wait until the program accepts its connections", "a client of its unix socket %s disconnected before it was accepted", s.name)
	}
}

const fixUnix = "use TCP instead, or close the connection"

func (sc *scanner) checkPeer(p *process, s socket, known sockets) {
	holders := sc.objects[object{"socket", uint64(s.peer)}]
	if slices.ContainsFunc(holders, func(q *process) bool { return q.container == p.container }) {
		return
	}
	peer, here := known.byInode[uint64(s.peer)]
	name := cmp.Or(peer.name, s.name)
	if len(holders) > 0 {
		q := holders[0]
		sc.refuseIfPersistent(p, fixUnix, "it has a unix socket%s connected to %s (pid %d) of container %s, which is dumped separately",
			named(name), q.name, q.nsPID, q.container.Name)
		return
	}
	if !here {
		name = cmp.Or(sc.outsideName(s.peer), name)
	}
	sc.refuseIfPersistent(p, fixUnix, "it has a unix socket%s connected to a process outside the pod", named(name))
}

// checkWaiting checks a connection that was not accepted yet, or whose peer is gone.
func (sc *scanner) checkWaiting(p *process, s socket, known sockets) {
	const both = 3 // RCV_SHUTDOWN and SEND_SHUTDOWN
	if s.shut == both {
		return
	}
	for ino, listener := range known.byInode {
		if slices.Contains(listener.pending, s.ino) {
			holders := sc.objects[object{"socket", ino}]
			if !slices.ContainsFunc(holders, func(q *process) bool { return q.container == p.container }) {
				sc.refuseIfPersistent(p, fixUnix, "it is waiting to be accepted on the unix socket %s outside its container", listener.name)
			}
			return
		}
	}
	sc.refuseIfPersistent(p, "close the socket", "it has a unix connection whose other end is gone")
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
