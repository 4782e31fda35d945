package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Processes lists the processes in a cgroup directory, without those of its children. It leaves out processes that are
// not visible in the caller's PID namespace. If the cgroup does not exist, Gone is true of the error.
func Processes(dir string) ([]int, error) { return readIDs(dir, "cgroup.procs") }

func readIDs(dir, file string) ([]int, error) {
	list, err := os.ReadFile(filepath.Join(dir, file))
	if err != nil {
		return nil, fmt.Errorf("listing processes: %w", err)
	}
	var pids []int
	for field := range strings.FieldsSeq(string(list)) {
		pid, err := strconv.Atoi(field)
		if err != nil {
			return nil, fmt.Errorf("listing the processes of %s: %w", dir, err)
		}
		if pid > 0 { // the kernel shows an invisible process as 0
			pids = append(pids, pid)
		}
	}
	return pids, nil
}

// Gone reports whether an error means that the cgroup does not exist, or was removed while its file was open.
func Gone(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENODEV) }

// Remaining is like Processes, but treats a cgroup that does not exist as empty.
func Remaining(dir string) ([]int, error) {
	pids, err := Processes(dir)
	if Gone(err) {
		return nil, nil
	}
	return pids, err
}

// AllProcesses lists the processes in a cgroup directory and in every cgroup below it, sorted and without duplicates.
// Children may disappear during the walk; dir itself must exist.
func AllProcesses(dir string) ([]int, error) {
	var all []int
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() {
			var pids []int
			pids, err = Processes(path)
			all = append(all, pids...)
		}
		// A threaded cgroup refuses the read; an ancestor lists its processes.
		if path != dir && Gone(err) || errors.Is(err, unix.EOPNOTSUPP) {
			return nil
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("scanning cgroup %s: %w", dir, err)
	}
	slices.Sort(all)
	return slices.Compact(all), nil
}

// KillProcesses sends SIGKILL to each process in a cgroup directory and returns how many there were.
func KillProcesses(dir string) (int, error) {
	pids, err := Remaining(dir)
	if err != nil {
		return 0, err
	}
	for _, pid := range pids {
		if err := unix.Kill(pid, unix.SIGKILL); err != nil && !errors.Is(err, unix.ESRCH) {
			return 0, fmt.Errorf("killing process %d: %w", pid, err)
		}
	}
	return len(pids), nil
}
