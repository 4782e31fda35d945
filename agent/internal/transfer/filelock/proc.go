package filelock

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/driver/process"
)

// The kinds of lock, as criu/include/file-lock.h numbers them.
const kindFlock, kindOFD, kindLease = 2, 4, 8

// fileID names a file as /proc/locks and /proc/PID/maps do.
type fileID struct {
	device string // "fe:01"
	inode  uint64
}

type lock struct {
	file          fileID
	kind, mode    int
	pid           int   // that has taken it; -1 for an OFD lock
	start, length int64 // a length of 0 reaches to the end
}

// parseLock reads a line of proc_locks(5), such as "1: FLOCK  ADVISORY  WRITE 359 fe:01:1180 0 EOF". It skips waiters, and POSIX
// locks, which end with their descriptor.
func parseLock(line string) (l lock, ok bool) {
	f := strings.Fields(line)
	if len(f) != 8 {
		return l, false
	}
	l.kind = map[string]int{"FLOCK": kindFlock, "OFDLCK": kindOFD, "LEASE": kindLease}[f[1]]
	l.mode, ok = map[string]int{"READ": unix.F_RDLCK, "WRITE": unix.F_WRLCK}[f[3]]
	device, inode, found := strings.CutLast(f[5], ":")
	if l.kind == 0 || !ok || !found {
		return l, false
	}
	l.file.device = device
	_, err := fmt.Sscan(f[4]+" "+inode+" "+f[6], &l.pid, &l.file.inode, &l.start)
	if last, err := strconv.ParseInt(f[7], 10, 64); err == nil {
		l.length = last - l.start + 1
	}
	return l, err == nil
}

// hostLocks counts the locks of the whole host.
func hostLocks() (map[lock]int, error) {
	text, err := os.ReadFile("/proc/locks")
	all := map[lock]int{}
	for line := range strings.Lines(string(text)) {
		if l, ok := parseLock(line); ok {
			all[l]++
		}
	}
	return all, err
}

// dropDescribed removes the locks that have a descriptor in one of these processes, or in the one that has taken them. It returns
// one descriptor for each.
func dropDescribed(locks map[lock]int, pids []int) (map[lock][]process.Descriptor, error) {
	for l := range locks {
		if l.pid > 0 && !slices.Contains(pids, l.pid) { // such as a backup program on the host
			pids = append(pids, l.pid)
		}
	}
	counted := map[lock][]process.Descriptor{}
	for _, pid := range pids {
		fds, err := os.ReadDir(fmt.Sprintf("/proc/%d/fdinfo", pid))
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ESRCH) {
			return nil, err
		}
		for i := 0; i < len(fds) && len(locks) > 0; i++ {
			fd, _ := strconv.Atoi(fds[i].Name())
			d := process.Descriptor{PID: pid, FD: fd}
			for _, l := range locksOf(d) {
				if slices.ContainsFunc(counted[l], d.Same) {
					continue
				}
				counted[l] = append(counted[l], d)
				if locks[l]--; locks[l] <= 0 {
					delete(locks, l)
				}
			}
		}
	}
	return counted, nil
}

func locksOf(d process.Descriptor) (all []lock) {
	info, _ := os.ReadFile(fmt.Sprintf("/proc/%d/fdinfo/%d", d.PID, d.FD)) // it may have been closed
	for line := range strings.Lines(string(info)) {
		if rest, ok := strings.CutPrefix(line, "lock:"); ok {
			if l, ok := parseLock(rest); ok {
				all = append(all, l)
			}
		}
	}
	return all
}
