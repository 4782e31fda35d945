package process

import (
	"errors"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
)

// Sockets holds duplicates of a pod's sockets, by inode.
type Sockets map[uint32]int

// BorrowSockets duplicates those of the given sockets that the processes in some cgroups have open. They must not be running.
func BorrowSockets(cgroups []string, inodes []uint32) (Sockets, error) {
	wanted, found := map[string]uint32{}, Sockets{}
	for _, inode := range inodes {
		wanted[fmt.Sprintf("socket:[%d]", inode)] = inode
	}
	for _, dir := range cgroups {
		if len(wanted) == 0 {
			break
		}
		pids, err := cgroup.AllProcesses(dir)
		for i := 0; i < len(pids) && len(wanted) > 0 && err == nil; i++ {
			if err = found.addFrom(pids[i], wanted); errors.Is(err, os.ErrNotExist) || errors.Is(err, unix.ESRCH) {
				err = nil // one of CRIU's helpers has exited
			}
		}
		if err != nil {
			found.Close()
			return nil, fmt.Errorf("opening the sockets of the processes in %s: %w", dir, err)
		}
	}
	return found, nil
}

func (b Sockets) addFrom(pid int, wanted map[string]uint32) error {
	process, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return err
	}
	defer unix.Close(process)
	dir := fmt.Sprintf("/proc/%d/fd/", pid)
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		link, _ := os.Readlink(dir + e.Name())
		inode, ok := wanted[link]
		if !ok {
			continue
		}
		number, _ := strconv.Atoi(e.Name())
		fd, err := unix.PidfdGetfd(process, number, 0)
		if err != nil {
			return err
		}
		b[inode] = fd
		delete(wanted, link)
	}
	return err
}

// Close closes the duplicates.
func (b Sockets) Close() {
	for _, fd := range b {
		unix.Close(fd)
	}
}
