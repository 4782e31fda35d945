package memory

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"
)

// processes lists the processes of a cgroup and of those below it, as the host numbers them, sorted.
func processes(cgroup string) ([]int, error) {
	var pids []int
	err := filepath.WalkDir(cgroup, func(path string, d fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) && path != cgroup {
			return nil
		}
		if err != nil || !d.IsDir() {
			return err
		}
		// cgroup v1 and v2 alike; a threaded one refuses, and its processes are listed above it.
		list, err := os.ReadFile(filepath.Join(path, "cgroup.procs"))
		if path != cgroup && (errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENODEV)) || errors.Is(err, unix.EOPNOTSUPP) {
			return nil
		}
		if err != nil {
			return err
		}
		for _, field := range bytes.Fields(list) {
			pid, err := strconv.Atoi(string(field))
			if err != nil {
				return err
			}
			if pid > 0 { // 0: of a PID namespace that isn't below ours
				pids = append(pids, pid)
			}
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("listing the processes of %s: %w", cgroup, err)
	}
	slices.Sort(pids)
	return slices.Compact(pids), nil
}

// identity is what /proc/PID/status tells of a process.
type identity struct {
	inner  int // its number in the innermost PID namespace
	parent int
	zombie bool
}

// identify reads /proc/PID/status: proc_pid_status(5).
func identify(pid int) (identity, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return identity{}, err
	}
	id := identity{inner: pid}
	for line := range bytes.Lines(status) {
		name, value, _ := bytes.Cut(line, []byte{':'})
		fields := bytes.Fields(value)
		if len(fields) == 0 {
			continue
		}
		switch string(name) {
		case "State":
			id.zombie = fields[0][0] == 'Z' || fields[0][0] == 'X'
		case "PPid":
			id.parent, err = strconv.Atoi(string(fields[0]))
		case "NSpid":
			id.inner, err = strconv.Atoi(string(fields[len(fields)-1]))
		}
		if err != nil {
			return identity{}, fmt.Errorf("reading the status of process %d: %w", pid, err)
		}
	}
	return id, nil
}

// Vforked tells whether a process is between vfork and exec, for which its parent waits. One that has ended is not.
func Vforked(pid int) bool {
	id, err := identify(pid)
	return err == nil && borrows(pid, id.parent)
}

// borrows tells whether a process still uses the address space of another one, as between vfork and exec. Linux 3.5, kcmp(2).
func borrows(pid, from int) bool {
	const kcmpVM = 1 // KCMP_VM in include/uapi/linux/kcmp.h
	order, _, errno := unix.Syscall6(unix.SYS_KCMP, uintptr(pid), uintptr(from), kcmpVM, 0, 0, 0)
	return errno == 0 && order == 0
}
