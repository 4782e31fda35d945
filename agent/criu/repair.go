package criu

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
	"github.com/drover-mesh/drover/agent/internal/sys/detached"
)

// repair undoes what a CRIU that was killed during a dump has left in the frozen processes of a cgroup:
//
//   - TCP sockets in repair mode. A process can't read from such a socket (tcp_recvmsg_locked in the kernel's
//     net/ipv4/tcp.c).
//   - Temporary links to files that were unlinked (create_link_remap in criu/files-reg.c).
//
// It can't undo a system call that CRIU was injecting by overwriting the process's code. That process crashes
// (compel_execute_syscall in compel/src/lib/infect.c). Parasite code that was fully loaded exits by itself.
func repair(cgroup string) error {
	return eachProcess(cgroup, func(pid int) error {
		if err := repairProcess(pid); err != nil {
			return fmt.Errorf("cleaning up after CRIU in process %d: %w", pid, err)
		}
		return nil
	})
}

// eachProcess calls do for each process of a cgroup, which may no longer exist.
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

func repairProcess(pid int) error {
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
		if err != nil { // closed meanwhile
			continue
		}
		if strings.HasPrefix(to, "socket:") {
			err = leaveRepairMode(process, e.Name())
		} else {
			err = removeLinks(pid, file, to)
		}
		if err != nil {
			return err
		}
	}
	return removeMappedLinks(pid)
}

// removeMappedLinks calls removeLinks for the files that a process maps, such as its semaphores; see proc_pid_maps(5).
func removeMappedLinks(pid int) error {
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
			if err := removeLinks(pid, fmt.Sprintf("/proc/%d/map_files/%x-%x", pid, start, end), "/"+path); err != nil {
				return err
			}
		}
	}
	return nil
}

// leaveRepairMode takes a TCP socket out of repair mode. It does nothing to other sockets.
func leaveRepairMode(process int, descriptor string) error {
	number, err := strconv.Atoi(descriptor)
	if err != nil {
		return err
	}
	socket, err := unix.PidfdGetfd(process, number, 0)
	if errors.Is(err, unix.EBADF) || errors.Is(err, unix.ESRCH) { // closed meanwhile
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(socket)
	if on, err := unix.GetsockoptInt(socket, unix.IPPROTO_TCP, unix.TCP_REPAIR); err != nil || on == 0 {
		return nil
	}
	// As CRIU does when it detaches: the kernel then probes the peer's window.
	return unix.SetsockoptInt(socket, unix.IPPROTO_TCP, unix.TCP_REPAIR, 0)
}

// deleted is the suffix that the kernel shows after the name of an unlinked file.
const deleted = " (deleted)"

// removeLinks removes the temporary links that CRIU made to a process's file; usually there is at most one. file is its
// link in /proc, and shown is that link's target.
func removeLinks(pid int, file, shown string) error {
	if !filepath.IsAbs(shown) || !strings.HasSuffix(shown, deleted) {
		return nil
	}
	open, err := os.Stat(file)
	if err != nil {
		return nil // closed meanwhile
	}
	dir := filepath.Join(fmt.Sprintf("/proc/%d/root", pid), filepath.Dir(shown))
	entries, _ := os.ReadDir(dir) // it may be gone too; not Glob, because the pod chose the name and it may look like a pattern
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
