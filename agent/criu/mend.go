package criu

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/cgroup"
	"github.com/drover-mesh/drover/agent/internal/detached"
)

// mend takes back what a CRIU that was killed while it dumped has left in the processes of a cgroup, which stand still:
//
//   - TCP sockets in repair mode. A process that goes on so can't read from its connections (net/ipv4/tcp.c,
//     tcp_recvmsg_locked, in the kernel's source).
//   - Names that it lent to files which have lost theirs (criu/files-reg.c, create_link_remap).
//
// What it can't take back is a system call that CRIU was just having a process make, by code that it had written over that of the
// process: that one crashes (compel/src/lib/infect.c, compel_execute_syscall). Code that is there whole finds its own way out.
func mend(cgroup string) error {
	return eachProcess(cgroup, func(pid int) error {
		if err := mendProcess(pid); err != nil {
			return fmt.Errorf("taking back what CRIU has left in process %d: %w", pid, err)
		}
		return nil
	})
}

// eachProcess does something to the processes of a cgroup, which may be gone.
func eachProcess(dir string, do func(pid int) error) error {
	pids, err := cgroup.Remaining(dir)
	if err != nil {
		return err
	}
	for _, pid := range pids {
		if err := do(pid); err != nil {
			return err
		}
	}
	return nil
}

func mendProcess(pid int) error {
	process, err := unix.PidfdOpen(pid, 0)
	if errors.Is(err, unix.ESRCH) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(process)
	dir := fmt.Sprintf("/proc/%d/fd", pid)
	entries, err := os.ReadDir(dir)
	if err != nil {
		if _, alive, _ := detached.StartTime(pid); !alive {
			return nil
		}
		return err
	}
	for _, e := range entries {
		file := filepath.Join(dir, e.Name())
		to, err := os.Readlink(file)
		if err != nil { // closed since
			continue
		}
		if strings.HasPrefix(to, "socket:") {
			err = unrepair(process, e.Name())
		} else {
			err = unlend(pid, file, to)
		}
		if err != nil {
			return err
		}
	}
	return unlendMapped(pid)
}

// unlendMapped is unlend for the files that a process maps, as its semaphores: proc_pid_maps(5).
func unlendMapped(pid int) error {
	maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	if err != nil {
		if _, alive, _ := detached.StartTime(pid); !alive {
			return nil
		}
		return err
	}
	for line := range strings.SplitSeq(string(maps), "\n") {
		var start, end uint64
		if _, path, named := strings.Cut(line, " /"); named && strings.HasSuffix(path, deleted) {
			if _, err := fmt.Sscanf(line, "%x-%x", &start, &end); err != nil {
				return fmt.Errorf("reading %q: %w", line, err)
			}
			if err := unlend(pid, fmt.Sprintf("/proc/%d/map_files/%x-%x", pid, start, end), "/"+path); err != nil {
				return err
			}
		}
	}
	return nil
}

// unrepair does nothing to a socket of another kind, or in no such mode.
func unrepair(process int, descriptor string) error {
	number, err := strconv.Atoi(descriptor)
	if err != nil {
		return err
	}
	socket, err := unix.PidfdGetfd(process, number, 0)
	if errors.Is(err, unix.EBADF) || errors.Is(err, unix.ESRCH) { // closed since
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(socket)
	if on, err := unix.GetsockoptInt(socket, unix.IPPROTO_TCP, unix.TCP_REPAIR); err != nil || on == 0 {
		return nil
	}
	// As CRIU does when it lets go: the kernel then asks the peer for its window.
	return unix.SetsockoptInt(socket, unix.IPPROTO_TCP, unix.TCP_REPAIR, 0)
}

// deleted is what the kernel shows behind a name that a file has lost.
const deleted = " (deleted)"

// unlend removes the names that CRIU gave to a file of a process, as a rule one or none. file is its link in /proc, and shown what that says.
func unlend(pid int, file, shown string) error {
	if !filepath.IsAbs(shown) || !strings.HasSuffix(shown, deleted) {
		return nil
	}
	open, err := os.Stat(file)
	if err != nil {
		return nil // closed since
	}
	dir := filepath.Join(fmt.Sprintf("/proc/%d/root", pid), filepath.Dir(shown))
	entries, _ := os.ReadDir(dir) // it may be gone too. No Glob: its name is the pod's choice, and no pattern
	for _, e := range entries {
		if lent, _ := filepath.Match("link_remap.[0-9]*", e.Name()); !lent {
			continue
		}
		name := filepath.Join(dir, e.Name())
		found, err := os.Lstat(name)
		if err == nil && os.SameFile(open, found) {
			err = os.Remove(name)
		}
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}
