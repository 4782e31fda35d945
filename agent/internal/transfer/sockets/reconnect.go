package sockets

import (
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/transfer/backlog"
)

// connectTimeout limits a handshake over the loopback device, which usually completes within connect(2).
const connectTimeout = 3 * time.Second

// reconnect unlocks the loopback device, and puts the waiting TCP connections back into their accept queues. CRIU has restored
// only their clients, so each of those connects again from the same port and writes what it had written. Those from other
// hosts follow.
func (r *Restore) reconnect() error {
	tcp, err := r.pod.listTCP()
	if err != nil {
		return err
	}
	tcp.nat = r.record.Filter.nat()
	waiting := slices.Clone(r.record.TCPWaiting)
	for i, w := range waiting { // from now on as their clients know them
		client := tcp.otherEnd(tcpSocket{endpoints: endpoints{w.Server, w.Client}})
		waiting[i].Client, waiting[i].Server = client.local, client.remote
	}
	listeners := slices.DeleteFunc(tcp.listeners, func(l tcpSocket) bool {
		return !slices.ContainsFunc(r.record.TCPWaiting, func(w tcpWaiting) bool { return w.Server.Port() == l.local.Port() }) &&
			!slices.ContainsFunc(r.record.Outside, func(o backlog.Outside) bool { return o.Server.Port() == l.local.Port() })
	})
	var inodes []uint32
	for _, l := range listeners {
		inodes = append(inodes, l.inode)
	}
	clientOf := func(w tcpWaiting) uint32 { return tcp.connections[endpoints{w.Client, w.Server}].inode }
	for _, w := range waiting {
		if inode := clientOf(w); inode != 0 {
			inodes = append(inodes, inode)
		}
	}
	fds, err := r.pod.borrow(inodes)
	if err != nil {
		return err
	}
	defer fds.Close()
	if len(fds) != len(inodes) {
		return errors.New("no process has one of their sockets open")
	}
	for _, w := range waiting { // before the unlock, or the listener would reset them
		if fd, open := fds[clientOf(w)]; open {
			err = errors.Join(err, disconnect(fd))
		}
	}
	// The queue may have been overfull. And no handshake may stay deferred: after CRIU's window probe, the kernel would reject the
	// timestamps of the client's data.
	deferrals := map[uint32]int{}
	for _, l := range listeners {
		fd := fds[l.inode]
		seconds, getErr := unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_DEFER_ACCEPT)
		deferrals[l.inode] = seconds
		err = errors.Join(err, getErr, unix.Listen(fd, math.MaxInt32), unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_DEFER_ACCEPT, 0))
	}
	if err := errors.Join(err, r.record.Filter.reopenFlows(r.pod.NetNS, waiting), unlockLoopback(r.pod.NetNS)); err != nil {
		return err
	}
	err = inNetwork(r.pod.NetNS, func(*thread) (err error) {
		for _, w := range waiting {
			if fd, open := fds[clientOf(w)]; open {
				err = w.replay(fd)
			} else {
				err = w.replayClosed()
			}
			if err != nil {
				return fmt.Errorf("from %s to %s: %w", w.Client, w.Server, err)
			}
		}
		return r.refill(listeners, fds)
	})
	for _, l := range listeners {
		fd := fds[l.inode]
		err = errors.Join(err, unix.Listen(fd, int(l.unsent)), unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_DEFER_ACCEPT, deferrals[l.inode]))
	}
	return err
}

// refill puts back the connections from other hosts. The calling thread must be in the pod's network namespace.
func (r *Restore) refill(listeners []tcpSocket, fds map[uint32]int) error {
	if len(r.record.Outside) == 0 {
		return nil
	}
	var queues []int
	for _, l := range listeners {
		queues = append(queues, fds[l.inode])
	}
	return r.queues.Refill(queues, r.record.Outside, func() (map[[2]netip.AddrPort]uint32, error) {
		tcp, err := r.pod.listTCP()
		unread := map[[2]netip.AddrPort]uint32{}
		for ends, s := range tcp.connections {
			unread[[2]netip.AddrPort{ends.local, ends.remote}] = s.unread
		}
		return unread, err
	})
}

// disconnect ends the connection of a socket in repair mode, without a packet. The socket keeps its address.
func disconnect(fd int) error {
	unspecified := unix.RawSockaddr{Family: unix.AF_UNSPEC}
	if _, _, errno := unix.Syscall(unix.SYS_CONNECT, uintptr(fd), uintptr(unsafe.Pointer(&unspecified)), unsafe.Sizeof(unspecified)); errno != 0 {
		return fmt.Errorf("disconnecting a socket: %w", errno)
	}
	_, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_ERROR) // clears ECONNABORTED
	return errors.Join(err, unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_REPAIR, unix.TCP_REPAIR_OFF_NO_WP))
}

func sockaddr(family int, a netip.AddrPort) unix.Sockaddr {
	if family == unix.AF_INET && a.Addr().Is4() {
		return &unix.SockaddrInet4{Addr: a.Addr().As4(), Port: int(a.Port())}
	}
	return &unix.SockaddrInet6{Addr: a.Addr().As16(), Port: int(a.Port())}
}

// replay repeats what the client has done with its socket.
func (w tcpWaiting) replay(fd int) error {
	family, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_DOMAIN)
	if err != nil {
		return err
	}
	err = withoutBlocking(fd, func() error {
		for end := time.Now().Add(connectTimeout); ; {
			err := unix.Connect(fd, sockaddr(family, w.Server))
			if !errors.Is(err, unix.EINPROGRESS) && !errors.Is(err, unix.EALREADY) || time.Now().After(end) {
				return err
			}
			_, _ = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}, 100)
		}
	})
	if err == nil {
		err = send(fd, w.Data, nil, nil)
	}
	if err == nil && w.Shutdown {
		err = unix.Shutdown(fd, unix.SHUT_WR)
	}
	return err
}

// replayClosed does the same for a client that has closed its socket.
func (w tcpWaiting) replayClosed() error {
	family := unix.AF_INET6
	if w.Client.Addr().Is4() {
		family = unix.AF_INET
	}
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	// Repair mode lets it bind to a port that another connection uses too.
	err = errors.Join(unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_REPAIR, unix.TCP_REPAIR_ON), unix.Bind(fd, sockaddr(family, w.Client)),
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_REPAIR, unix.TCP_REPAIR_OFF_NO_WP))
	if err != nil {
		return err
	}
	return w.replay(fd)
}
