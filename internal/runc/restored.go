package runc

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// Mask hides those of the paths that the kernel still shows in this thread's mount namespace.
func Mask(paths []string) error {
	for _, at := range paths {
		var in unix.Statfs_t
		info, err := os.Stat(at)
		if err != nil || unix.Statfs(at, &in) != nil || in.Type != unix.PROC_SUPER_MAGIC && in.Type != unix.SYSFS_MAGIC {
			continue
		}
		if info.IsDir() {
			err = unix.Mount("tmpfs", at, "tmpfs", unix.MS_RDONLY, "")
		} else { // the source's kernel didn't have it
			err = unix.Mount(os.DevNull, at, "", unix.MS_BIND, "")
		}
		if err != nil {
			return fmt.Errorf("masking %s: %w", at, err)
		}
	}
	return nil
}

// RemoveSysV removes all System V objects from the IPC namespace of this thread.
func RemoveSysV() error {
	for kind, call := range map[string]uintptr{"shm": unix.SYS_SHMCTL, "msg": unix.SYS_MSGCTL, "sem": unix.SYS_SEMCTL} {
		table, err := os.ReadFile("/proc/sysvipc/" + kind)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
		for line := range strings.Lines(string(table)) {
			var key, id int
			if _, err := fmt.Sscan(line, &key, &id); err != nil { // the heading
				continue
			}
			// IPC_RMID is 0, and semctl takes it one place later than the others.
			if _, _, errno := unix.Syscall(call, uintptr(id), unix.IPC_RMID, unix.IPC_RMID); errno != 0 && errno != unix.EINVAL && errno != unix.EIDRM {
				return fmt.Errorf("removing System V object %s %d: %w", kind, id, errno)
			}
		}
	}
	return nil
}
