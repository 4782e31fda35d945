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

// datagramSockets are the pod's UDP sockets, by their inodes.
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

// borrow finds the processes' descriptors of sockets, by their inodes, and calls use with one of each, which closes it.
func borrow(pids []int, sockets map[uint32]*netlink.Socket, use func(fd int, s *netlink.Socket) error) error {
	var errs []error
	for _, pid := range pids {
		if len(sockets) > 0 {
			errs = append(errs, borrowOf(pid, sockets, use))
		}
	}
	return errors.Join(errs...)
}

func borrowOf(pid int, sockets map[uint32]*netlink.Socket, use func(int, *netlink.Socket) error) error {
	process, err := unix.PidfdOpen(pid, 0)
	if errors.Is(err, unix.ESRCH) { // it has ended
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
	names, err := fds.Readdirnames(-1) // by their numbers: a server opens what it listens at before its connections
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
