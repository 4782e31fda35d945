package route

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Room is a temporary enlargement of a pod's UDP receive buffers. See MakeRoom.
type Room struct{ sockets []grownSocket }

// grownSocket is a socket of the pod and the original size of its receive buffer. Setting a size also changes SO_BUF_LOCK.
type grownSocket struct{ fd, size, lock int }

// MakeRoom enlarges the pod's UDP receive buffers to fit the burst from Release. The burst arrives faster than any program
// reads, and a default buffer holds only a few hundred datagrams. pids are the pod's processes. The caller closes the Room even
// after an error. At worst, an error causes dropped datagrams.
func (r *Router) MakeRoom(uid string, pids []int) (*Room, error) {
	room := &Room{}
	ep, err := r.endpoint(uid)
	if err != nil {
		return room, err
	}
	all, err := ep.datagramSockets()
	if err == nil {
		err = withSockets(pids, all, func(fd int, _ *netlink.Socket) error { return room.widen(fd) })
	}
	return room, wrap(err, "making room for what pod %s is to get", uid)
}

// widen enlarges a socket's receive buffer. The Room takes ownership of fd.
func (room *Room) widen(fd int) error {
	lock, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_BUF_LOCK) // since Linux 5.15
	size, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF)
	if err == nil {
		err = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, holdBytes)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("changing a receive buffer: %w", err), unix.Close(fd))
	}
	room.sockets = append(room.sockets, grownSocket{fd, size, lock})
	return nil
}

// Close restores each socket's original buffer size once the socket is empty, or after limit.
func (room *Room) Close(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	ticker := time.NewTicker(time.Millisecond)
	defer ticker.Stop()
	var errs []error
	for _, s := range room.sockets {
		for unread := 1; unread > 0 && ctx.Err() == nil; {
			var err error
			if unread, err = unix.IoctlGetInt(s.fd, unix.SIOCINQ); err != nil {
				break
			}
			select {
			case <-ctx.Done():
			case <-ticker.C:
			}
		}
		// The kernel doubles what it is given, socket(7).
		err := unix.SetsockoptInt(s.fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, s.size/2)
		_ = unix.SetsockoptInt(s.fd, unix.SOL_SOCKET, unix.SO_BUF_LOCK, s.lock)
		errs = append(errs, wrap(err, "restoring a receive buffer"), unix.Close(s.fd))
	}
	room.sockets = nil
	return errors.Join(errs...)
}
