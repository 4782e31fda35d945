package route

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// flushLimit bounds how long FlushOrphans prolongs a freeze. Loopback carries a full send buffer in a few milliseconds.
const flushLimit = 200 * time.Millisecond

// FlushOrphans moves the unsent data of a frozen pod's internal orphans to the receive queues of their peers, which a dump does
// contain. It returns the connections for which that failed. pids returns the pod's processes.
func (r *Router) FlushOrphans(uid string, pids func() []int) (lost []Connection, err error) {
	ep, err := r.endpoint(uid)
	if err != nil {
		return nil, err
	}
	var receivers map[uint32]*netlink.Socket
	if err := ep.use(func() (err error) { receivers, err = ep.receiversOfOrphans(); return err }); err != nil || len(receivers) == 0 {
		return nil, wrap(err, "listing the closed connections of pod %s", uid)
	}
	end := time.Now().Add(flushLimit)
	err = withSockets(pids(), maps.Clone(receivers), func(fd int, s *netlink.Socket) error {
		defer unix.Close(fd) //nolint:errcheck // a duplicate
		done, err := receiveAll(fd, end)
		if done {
			delete(receivers, s.INode)
		}
		return err
	})
	for _, s := range receivers {
		lost = append(lost, senderOf(s))
	}
	return lost, wrap(err, "delivering what pod %s has sent to itself", uid)
}

// senderOf returns a socket's connection as its peer in the pod sees it.
func senderOf(s *netlink.Socket) Connection {
	return Connection{netip.AddrPortFrom(addrOf(s.ID.Source), s.ID.SourcePort), s.ID.DestinationPort}
}

// receiversOfOrphans returns the peers of the internal orphans that still have data, by inode. The caller holds op.
func (ep *endpoint) receiversOfOrphans() (map[uint32]*netlink.Socket, error) {
	orphans, err := ep.orphans()
	sending := map[Connection]bool{}
	for _, o := range orphans {
		if o.Internal && o.Unacked > 0 {
			sending[o.Connection] = true
		}
	}
	if err != nil || len(sending) == 0 {
		return nil, err
	}
	four, err4 := ep.pod.SocketDiagTCP(unix.AF_INET)
	six, err6 := ep.pod.SocketDiagTCP(unix.AF_INET6)
	receivers := map[uint32]*netlink.Socket{}
	for _, s := range slices.Concat(four, six) {
		if s.INode != 0 && sending[senderOf(s)] && ep.internal(addrOf(s.ID.Destination)) {
			receivers[s.INode] = s
		}
	}
	return receivers, errors.Join(err4, err6)
}

// receiveAll lifts the limit of a socket's receive buffer until the peer's FIN has arrived, or until end.
func receiveAll(fd int, end time.Time) (done bool, err error) {
	size, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF)
	if err != nil {
		return false, err
	}
	// Setting the size turns off its automatic tuning, and a peek advances the peek offset. Older kernels lack both options.
	for _, option := range []int{unix.SO_BUF_LOCK, unix.SO_PEEK_OFF} {
		if value, missing := unix.GetsockoptInt(fd, unix.SOL_SOCKET, option); missing == nil {
			defer unix.SetsockoptInt(fd, unix.SOL_SOCKET, option, value) //nolint:errcheck // it had this value just now
		}
	}
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, holdBytes); err != nil {
		return false, err
	}
	for first := true; !done && (first || time.Now().Before(end)); first = false {
		_, _, _ = unix.Recvfrom(fd, make([]byte, 1), unix.MSG_PEEK|unix.MSG_DONTWAIT) // makes the kernel announce the new window
		fin := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
		_, _ = unix.Poll(fin, 1) // after an error, the loop tries again
		done = fin[0].Revents&unix.POLLRDHUP != 0
	}
	return done, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, size/2) // the kernel doubles it, socket(7)
}
