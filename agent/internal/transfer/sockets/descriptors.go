package sockets

import (
	"errors"
	"fmt"
	"math"
	"os"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/driver/process"
	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
)

// borrow duplicates those of the given sockets that the pod's processes have open. The pod must not be running.
func (p Pod) borrow(inodes []uint32) (process.Sockets, error) {
	var cgroups []string
	for _, c := range p.Containers {
		cgroups = append(cgroups, c.Cgroup)
	}
	return process.BorrowSockets(cgroups, inodes)
}

// hostPIDs returns the PIDs on the host of a container's processes, by their PIDs in the container.
func (c *Container) hostPIDs() (map[uint32]int, error) {
	pids, err := cgroup.AllProcesses(c.Cgroup)
	all := map[uint32]int{}
	for _, pid := range pids {
		if inside, err := process.InnerPID(pid); err == nil { // not CRIU itself
			all[uint32(inside)] = pid
		}
	}
	return all, err
}

func closeAll(fds ...int) {
	for _, fd := range fds {
		if fd >= 0 {
			unix.Close(fd)
		}
	}
}

// withoutBlocking runs do while a socket is non-blocking.
func withoutBlocking(fd int, do func() error) error {
	flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0)
	if err == nil {
		err = unix.SetNonblock(fd, true)
	}
	if err != nil {
		return err
	}
	return errors.Join(do(), unix.SetNonblock(fd, flags&unix.O_NONBLOCK != 0))
}

// withLargeBuffer runs do while a socket's buffer has no practical limit. option is SO_SNDBUF or SO_RCVBUF.
func withLargeBuffer(fd, option int, do func() error) error {
	force := map[int]int{unix.SO_SNDBUF: unix.SO_SNDBUFFORCE, unix.SO_RCVBUF: unix.SO_RCVBUFFORCE}[option]
	locks, noLocks := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_BUF_LOCK) // since Linux 5.14
	size, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, option)
	if err == nil {
		err = unix.SetsockoptInt(fd, unix.SOL_SOCKET, force, math.MaxInt32/8)
	}
	if err != nil {
		return fmt.Errorf("enlarging a socket's buffer: %w", err)
	}
	err = errors.Join(do(), unix.SetsockoptInt(fd, unix.SOL_SOCKET, force, size/2)) // the kernel doubles it
	if noLocks != nil {
		return err
	}
	return errors.Join(err, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_BUF_LOCK, locks)) // or it would no longer be tuned
}

// send sends one message, or all of data on a stream, however small the socket's buffer is. to and control may be nil.
func send(fd int, data, control []byte, to unix.Sockaddr) error {
	try := func() error {
		for {
			n, err := unix.SendmsgN(fd, data, control, to, unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL)
			if err != nil || n >= len(data) {
				return os.NewSyscallError("sendmsg", err)
			}
			data = data[n:]
		}
	}
	if err := try(); !errors.Is(err, unix.EAGAIN) && !errors.Is(err, unix.EMSGSIZE) {
		return err
	}
	return withLargeBuffer(fd, unix.SO_SNDBUF, try)
}
