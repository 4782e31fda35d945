package sockets

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/transfer/backlog"
)

// lockMarker exists in a move's directory while the pod's loopback may be locked. It holds the path of the network namespace.
const lockMarker = "loopback-locked"

// Dump accompanies the CRIU dumps of a pod's containers. The methods of a nil Dump do nothing.
type Dump struct {
	Pod
	Dir string // the move's directory
	// Unix means that CRIU has left it to the caller to check the peers of unix sockets, which both ends support.
	Unix bool
	// Backlog is set if CRIU has also left the connections that wait to be accepted to the caller.
	Backlog *backlog.Reader
	// KeepOutside saves those that come from other hosts, and DropOutside leaves them out. With neither, they fail the dump.
	KeepOutside, DropOutside bool
	// Filtered means that the pod has a packet filter of its own.
	Filtered bool

	tcp    tcpSockets
	filter filter
	locked bool
}

// Lock stops the pod's TCP connections to itself, so that both ends are dumped in the same state. The pod must be frozen, and no
// socket dumped yet. Whatever it returns, call Unlock afterwards.
func (d *Dump) Lock(ctx context.Context) error {
	if d == nil {
		return nil
	}
	if err := errors.Join(d.readFilter(), d.list()); err != nil {
		return err
	}
	for _, s := range d.tcp.connections {
		d.locked = d.locked || d.tcp.internal(s)
	}
	if !d.locked {
		return nil
	}
	if err := d.receiveFromClosed(ctx); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(d.Dir, lockMarker), []byte(d.NetNS), 0o600); err != nil {
		return err
	}
	return lockLoopback(d.NetNS, d.tcp.sending())
}

// Unlock undoes Lock. It is idempotent.
func (d *Dump) Unlock() error {
	if d == nil {
		return nil
	}
	return Unlock(d.Dir)
}

// Unlock undoes [Dump.Lock] for the move with that directory, even if an earlier agent called it. It is idempotent.
func Unlock(dir string) error {
	marker := filepath.Join(dir, lockMarker)
	netNS, err := os.ReadFile(marker)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = unlockLoopback(string(netNS))
	}
	if err != nil {
		return err
	}
	return os.RemoveAll(marker)
}

// receiveTimeout limits how long the data of closed sockets may take to cross the loopback device.
const receiveTimeout = 3 * time.Second

// receiveFromClosed lets the peers of closed sockets receive all that those still have to send. No dump has a closed socket.
func (d *Dump) receiveFromClosed(ctx context.Context) error {
	var inodes []uint32
	for _, s := range d.tcp.connections {
		peer, internal := d.tcp.connections[d.tcp.otherEnd(s)]
		if internal && s.inode != 0 && peer.inode == 0 && peer.unsent > 0 && (s.state == stateEstablished || s.sentFIN()) {
			inodes = append(inodes, s.inode)
		}
	}
	receivers, err := d.borrow(inodes)
	if err != nil {
		return err
	}
	defer receivers.Close()
	ctx, cancel := context.WithTimeout(ctx, receiveTimeout)
	defer cancel()
	for _, fd := range receivers {
		if err := withLargeBuffer(fd, unix.SO_RCVBUF, func() error { return awaitFIN(ctx, fd) }); err != nil {
			return fmt.Errorf("receiving the rest of a closed connection within the pod: %w", err)
		}
	}
	return nil
}

func awaitFIN(ctx context.Context, fd int) error {
	if offset, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PEEK_OFF); err == nil && offset >= 0 {
		defer unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PEEK_OFF, offset) //nolint:errcheck // it had this value
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PEEK_OFF, -1)
	}
	for ctx.Err() == nil {
		_, _, _ = unix.Recvfrom(fd, make([]byte, 1), unix.MSG_PEEK|unix.MSG_DONTWAIT) // makes the kernel announce its new window
		if n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 1); n > 0 {
			return nil
		}
	}
	return ctx.Err()
}

// Save checks that the pod's sockets can be restored, and adds an image with what CRIU has left out. All containers must have
// been dumped, and not yet released.
func (d *Dump) Save() error {
	if d == nil {
		return nil
	}
	if d.locked || d.Filtered { // segments were still delivered after the first list
		if err := d.list(); err != nil {
			return err
		}
	}
	r := record{Loopback: d.locked, Filter: d.filter}
	if d.Unix {
		if err := d.saveUnix(&r); err != nil {
			return err
		}
	}
	if d.Backlog != nil {
		if err := d.saveTCP(&r); err != nil {
			return err
		}
	}
	return d.writeRecord(r)
}

func (d *Dump) saveUnix(r *record) error {
	u, err := d.readSockets()
	if err != nil {
		return err
	}
	var inodes []uint32
	for _, s := range u.all {
		if len(s.waiting) > 0 && d.Backlog != nil {
			inodes = append(inodes, s.inode)
		}
	}
	queues := map[uint32][]unixWaiting{}
	err = d.eachQueue(inodes, d.Backlog.Unix, func(listener uint32, c backlog.Connection) error {
		if c.Descriptors {
			return fmt.Errorf("descriptors wait in a connection to %s that is not accepted yet; try again", u.byInode[listener])
		}
		queues[listener] = append(queues[listener], unixWaiting{UID: c.UID, GID: c.GID, Messages: c.Messages})
		return nil
	})
	if err != nil {
		return err
	}
	provided, err := u.choose(queues)
	r.Provide, r.UnixWaiting = len(provided) > 0, queues
	return err
}

// eachQueue calls visit for each connection in the accept queues of some listeners.
func (d *Dump) eachQueue(inodes []uint32, read func(int) ([]backlog.Connection, error), visit func(listener uint32, c backlog.Connection) error) error {
	listeners, err := d.borrow(inodes)
	if err != nil {
		return err
	}
	defer listeners.Close()
	for _, inode := range inodes {
		fd, found := listeners[inode]
		if !found {
			return errors.New("connections wait on a listener that no process of the pod has open")
		}
		queue, err := read(fd)
		for i := 0; i < len(queue) && err == nil; i++ {
			err = visit(inode, queue[i])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (d *Dump) saveTCP(r *record) (err error) {
	var inodes []uint32
	for _, l := range d.tcp.listeners {
		if l.unread > 0 {
			inodes = append(inodes, l.inode)
		}
	}
	byCookie := map[uint64]tcpSocket{}
	for _, s := range d.tcp.connections {
		byCookie[s.cookie] = s
	}
	add := func(server tcpSocket, received *backlog.Connection) error {
		if !d.tcp.internal(server) && (d.KeepOutside || d.DropOutside) {
			if d.KeepOutside {
				r.Outside = append(r.Outside, backlog.Outside{Client: server.remote, Server: server.local, Data: slices.Concat(received.Messages...), Handshake: received.Handshake})
			}
			return nil
		}
		w, err := d.waiting(server, received)
		r.TCPWaiting = append(r.TCPWaiting, w)
		return err
	}
	err = d.eachQueue(inodes, d.Backlog.TCP, func(_ uint32, c backlog.Connection) error {
		if server, found := byCookie[c.Cookie]; found { // otherwise it was reset
			return add(server, &c)
		}
		return nil
	})
	// With a full queue or TCP_DEFER_ACCEPT, the server's end is not complete although the client's is.
	var outside []backlog.Request
	for _, s := range d.tcp.connections {
		switch client := d.tcp.connections[d.tcp.otherEnd(s)]; {
		case err != nil || s.state != stateSynReceived || s.inode != 0:
		case client.state == stateEstablished || client.sentFIN():
			err = add(s, nil)
		case d.KeepOutside && !d.tcp.internal(s):
			outside = append(outside, backlog.Request{Client: s.remote, Server: s.local, Cookie: s.cookie})
		}
	}
	if err != nil || len(outside) == 0 {
		return err
	}
	return inNetwork(d.NetNS, func(*thread) error {
		deferred, err := d.Backlog.Deferred(outside, len(r.Outside)+len(r.TCPWaiting))
		r.Outside = append(r.Outside, deferred...)
		return err
	})
}

// waiting describes a connection that was not accepted yet. received is nil if the server's end can't receive yet.
func (d *Dump) waiting(server tcpSocket, received *backlog.Connection) (tcpWaiting, error) {
	client := d.tcp.connections[d.tcp.otherEnd(server)]
	w := tcpWaiting{Client: server.remote, Server: server.local, Shutdown: server.state == stateCloseWait || client.sentFIN()}
	if !d.tcp.internal(server) {
		return w, fmt.Errorf("a connection from %s waits to be accepted on port %d; try again", server.remote, server.local.Port())
	}
	if received != nil {
		w.Data = slices.Concat(received.Messages...)
	}
	if client.inode == 0 {
		if server.state != stateCloseWait && client.unsent > 1 { // the FIN counts as one byte
			return w, fmt.Errorf("a client of port %d has closed its socket with unsent data, and is not accepted yet; try again", server.local.Port())
		}
		return w, nil
	}
	for _, c := range d.Containers {
		err := readImage(c.Images, streamImage(client.inode), func(image []byte) error {
			rest, stream, err := parseSendQueue(image)
			if err == nil && received != nil { // the server may have received more than it has acknowledged
				end := stream.GetOutqSeq()
				if client.sentFIN() {
					end--
				}
				_, rest, err = cut(rest, uint32(len(rest))-(end-received.Next))
			}
			w.Data = append(w.Data, rest...)
			return err
		})
		if err != nil {
			return w, err
		}
	}
	return w, nil
}
