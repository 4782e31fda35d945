//go:build root

package criu

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// shared holds copies of a pod's shared memory in memfds, by inode.
type shared map[uint64]*os.File

// copyShared copies the shared memory of the frozen processes in a cgroup.
func copyShared(cgroup string) (shared, error) {
	list, err := os.ReadFile(filepath.Join(cgroup, "cgroup.procs"))
	if err != nil {
		return nil, err
	}
	all := shared{}
	for _, pid := range strings.Fields(string(list)) {
		mappings, err := os.ReadFile("/proc/" + pid + "/maps")
		if err != nil {
			return nil, err
		}
		for _, line := range strings.Split(strings.TrimSpace(string(mappings)), "\n") {
			var inode uint64
			var at, mode, offset, device string
			if _, err := fmt.Sscan(line, &at, &mode, &offset, &device, &inode); err != nil {
				return nil, fmt.Errorf("%q: %w", line, err)
			}
			if mode[3] != 's' || all[inode] != nil || !strings.Contains(line, " /memfd:") && !strings.Contains(line, " /dev/zero (deleted)") {
				continue
			}
			if all[inode], err = copyMemory(filepath.Join("/proc", pid, "map_files", at)); err != nil {
				return nil, err
			}
		}
	}
	return all, nil
}

func copyMemory(path string) (*os.File, error) {
	from, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer from.Close()
	fd, err := unix.MemfdCreate("copy", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	to := os.NewFile(uintptr(fd), "copy")
	if _, err := io.Copy(to, from); err != nil {
		to.Close()
		return nil, err
	}
	return to, nil
}

// offer lays the copies out as a restore expects them.
func (s shared) offer(t testing.TB, dir string) {
	t.Helper()
	require.NotEmpty(t, s)
	require.NoError(t, os.Mkdir(dir, 0o700))
	for inode, file := range s {
		require.NoError(t, os.Symlink(fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), file.Fd()), filepath.Join(dir, fmt.Sprintf("%x", inode))))
	}
}
