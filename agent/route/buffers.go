package route

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Room is a temporary enlargement of a pod's UDP receive buffers. See MakeRoom. It keeps no socket open, since the pod could
// then not bind a port again after closing it.
type Room struct {
	ep       *endpoint
	pids     []int
	original map[uint32]bufferSetting // by the socket's inode
}

// bufferSetting is the size of a receive buffer. Setting a size also changes SO_BUF_LOCK.
type bufferSetting struct{ size, lock int }

// MakeRoom enlarges the pod's UDP receive buffers to fit the burst from Release. The burst arrives faster than any program
// reads, and a default buffer holds only a few hundred datagrams. pids are the pod's processes. The caller closes the Room even
// after an error. At worst, an error causes dropped datagrams.
func (r *Router) MakeRoom(uid string, pids []int) (*Room, error) {
	ep, err := r.endpoint(uid)
	if err != nil {
		return &Room{}, err
	}
	sockets, listErr := ep.datagramSockets()
	room, err := ep.makeRoom(pids, sockets)
	return room, wrap(errors.Join(listErr, err), "enlarging the receive buffers of pod %s", uid)
}

func (ep *endpoint) makeRoom(pids []int, sockets map[uint32]*netlink.Socket) (*Room, error) {
	room := &Room{ep: ep, pids: pids, original: map[uint32]bufferSetting{}}
	return room, withSockets(pids, sockets, func(fd int, s *netlink.Socket) error { return errors.Join(room.enlarge(fd, s.INode), unix.Close(fd)) })
}

func (room *Room) enlarge(fd int, inode uint32) error {
	lock, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_BUF_LOCK) // since Linux 5.15
	size, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF)
	if err == nil {
		err = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, holdBytes)
	}
	if err == nil {
		room.original[inode] = bufferSetting{size, lock}
	}
	return err
}

// Close restores the original buffer sizes once the sockets are empty, or after limit.
func (room *Room) Close(ctx context.Context, limit time.Duration) error {
	if len(room.original) == 0 {
		return nil
	}
	defer clear(room.original)
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	sockets, err := room.awaitEmpty(ctx)
	if errors.Is(err, ErrNoPod) {
		return nil
	}
	if err == nil {
		err = withSockets(room.pids, sockets, func(fd int, s *netlink.Socket) error {
			return errors.Join(room.original[s.INode].restore(fd), unix.Close(fd))
		})
	}
	return wrap(err, "restoring a receive buffer")
}

// awaitEmpty returns the enlarged sockets that are still open, once they have no unread datagrams or ctx has ended.
func (room *Room) awaitEmpty(ctx context.Context) (map[uint32]*netlink.Socket, error) {
	for {
		sockets, err := room.ep.datagramSockets()
		unread := false
		maps.DeleteFunc(sockets, func(inode uint32, s *netlink.Socket) bool {
			_, enlarged := room.original[inode]
			unread = unread || enlarged && s.RQueue > 0
			return !enlarged
		})
		if err != nil || !unread {
			return sockets, err
		}
		select {
		case <-ctx.Done():
			return sockets, nil
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// restore gives a socket this setting, unless the program has chosen another size meanwhile. The kernel doubles the size that
// it is given; see socket(7).
func (b bufferSetting) restore(fd int) error {
	if now, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF); err != nil || now != 2*holdBytes {
		return err
	}
	err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, b.size/2)
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_BUF_LOCK, b.lock) // fails before Linux 5.15
	return err
}
