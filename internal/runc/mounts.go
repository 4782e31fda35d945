package runc

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"

	specs "github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
)

// Hidden reports whether one of the volumes is mounted over a path.
func Hidden(path string, volumes []specs.Mount) bool {
	return slices.ContainsFunc(volumes, func(m specs.Mount) bool {
		below, err := filepath.Rel(m.Destination, path)
		return err == nil && filepath.IsLocal(below)
	})
}

// IsMount reports whether something is mounted at a path.
func IsMount(path string) (bool, error) {
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, path, unix.AT_SYMLINK_NOFOLLOW, unix.STATX_BASIC_STATS, &st); err != nil {
		return false, err
	}
	return st.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0, nil
}

// Unmount removes every mount at a path. It does nothing if there is none.
func Unmount(path string) error {
	for range 16 {
		err := unix.Unmount(path, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
		if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("unmounting %s: %w", path, err)
		}
	}
	return fmt.Errorf("unmounting %s: too many stacked mounts", path)
}

// InMountNamespace runs f in the mount namespace of a process.
func InMountNamespace(pid int, f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits and is not reused
		err := unix.Unshare(unix.CLONE_FS)
		if err == nil {
			err = Enter(fmt.Sprintf("/proc/%d/ns/mnt", pid), unix.CLONE_NEWNS)
		}
		if err == nil {
			err = f()
		}
		done <- err
	}()
	return <-done
}

// Enter moves the calling thread into the namespace at path. The thread must be locked, and never be unlocked.
func Enter(path string, kind int) error {
	ns, err := os.Open(path)
	if err != nil {
		return err
	}
	defer ns.Close()
	if err := unix.Setns(int(ns.Fd()), kind); err != nil {
		return fmt.Errorf("entering %s: %w", path, err)
	}
	return nil
}
