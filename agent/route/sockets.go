package route

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// datagramSockets returns the pod's UDP sockets by inode.
func (ep *endpoint) datagramSockets() (map[uint32]*netlink.Socket, error) {
	sockets := map[uint32]*netlink.Socket{}
	err := ep.use(func() error {
		for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
			all, err := ep.pod.SocketDiagUDP(family)
			if err != nil {
				return fmt.Errorf("listing the UDP sockets of pod %s: %w", ep.uid, err)
			}
			for _, s := range all {
				sockets[s.INode] = s
			}
		}
		return nil
	})
	return sockets, err
}

// withSockets finds the given sockets, by inode, among the processes' file descriptors. It calls use with one duplicate
// descriptor per socket, which use must close.
func withSockets(pids []int, sockets map[uint32]*netlink.Socket, use func(fd int, s *netlink.Socket) error) error {
	var errs []error
	for _, pid := range pids {
		if len(sockets) > 0 {
			errs = append(errs, withSocketsOf(pid, sockets, use))
		}
	}
	return errors.Join(errs...)
}

func withSocketsOf(pid int, sockets map[uint32]*netlink.Socket, use func(int, *netlink.Socket) error) error {
	process, err := unix.PidfdOpen(pid, 0)
	if errors.Is(err, unix.ESRCH) { // the process has exited
		return nil
	} else if err != nil {
		return fmt.Errorf("opening process %d: %w", pid, err)
	}
	defer unix.Close(process) //nolint:errcheck // only looked at
	dir := fmt.Sprintf("/proc/%d/fd", pid)
	fds, err := os.Open(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer fds.Close()
	names, err := fds.Readdirnames(-1) // in numeric order: a server opens its listeners before its connections
	errs := []error{err}
	for _, name := range names {
		if len(sockets) == 0 {
			break
		}
		link, _ := os.Readlink(filepath.Join(dir, name)) // it may have been closed
		text, ok := strings.CutPrefix(strings.TrimSuffix(link, "]"), "socket:[")
		inode, bad := strconv.ParseUint(text, 10, 32)
		s := sockets[uint32(inode)]
		if !ok || bad != nil || s == nil {
			continue
		}
		delete(sockets, uint32(inode))
		number, _ := strconv.Atoi(name)
		fd, err := unix.PidfdGetfd(process, number, 0)
		switch {
		case err == nil:
			errs = append(errs, use(fd, s))
		case !errors.Is(err, unix.EBADF):
			errs = append(errs, fmt.Errorf("borrowing a socket: %w", err))
		}
	}
	return errors.Join(errs...)
}
