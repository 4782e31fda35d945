package host

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// Clear unmounts and removes all in dir but the directory keep, and reports whether that has anything in it. Otherwise it removes
// dir too, unless that is a mount point.
func Clear(dir, keep string) (kept bool, err error) {
	relative, err := filepath.Rel(dir, keep)
	if err != nil {
		return false, err
	}
	resolved, err := filepath.EvalSymlinks(dir) // the kernel lists mounts by their real paths
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	keep = filepath.Join(resolved, relative)
	mounts, err := mountinfo.GetMounts(mountinfo.PrefixFilter(resolved))
	if err != nil {
		return false, err
	}
	for _, m := range slices.Backward(mounts) { // a removal must not go through a mount
		if m.Mountpoint != resolved && !within(m.Mountpoint, keep) && !within(keep, m.Mountpoint) {
			if err := unix.Unmount(m.Mountpoint, unix.MNT_DETACH); err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOENT) {
				return false, fmt.Errorf("unmounting %s: %w", m.Mountpoint, err)
			}
		}
	}
	if err := removeExcept(resolved, keep); err != nil {
		return false, err
	}
	return exists(keep), nil
}

func within(path, dir string) bool { return strings.HasPrefix(path+"/", dir+"/") }

func removeExcept(path, keep string) error {
	if !within(keep, path) {
		return os.RemoveAll(path)
	}
	if path != keep {
		entries, err := os.ReadDir(path)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if err := removeExcept(filepath.Join(path, e.Name()), keep); err != nil {
				return err
			}
		}
	}
	if err := unix.Rmdir(path); err != nil && !errors.Is(err, unix.ENOTEMPTY) && !errors.Is(err, unix.EBUSY) {
		return fmt.Errorf("removing %s: %w", path, err)
	}
	return nil
}
