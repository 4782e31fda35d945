package inodes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// Birth is a change of a file's birth time. The times are in Unix nanoseconds.
type Birth struct {
	Inode    uint64
	From, To int64
}

// SetBirths changes birth times on the image of dir, which must not be in use. No system call can do that, so it unmounts the
// image for a moment. The device number stays. It does nothing on the draft that [Ensure] fills.
func SetBirths(ctx context.Context, dir string, births []Birth) error {
	parent := filepath.Dir(dir)
	if len(births) == 0 || filepath.Base(parent) == draftName {
		return nil
	}
	if err := whileUnmounted(ctx, parent, func(device *os.File) error { return writeBirths(device, births) }); err != nil {
		return fmt.Errorf("setting the birth times of %d files: %w", len(births), err)
	}
	return nil
}

// whileUnmounted calls edit with the device of the image that is mounted at a path.
func whileUnmounted(ctx context.Context, at string, edit func(device *os.File) error) error {
	root, err := os.Open(at)
	if err != nil {
		return err
	}
	var st unix.Stat_t
	var fs unix.Statfs_t
	fd := int(root.Fd())
	// Unlike unmounting, a sync reports errors, such as a full disk under the image.
	if err := errors.Join(unix.Fstat(fd, &st), unix.Fstatfs(fd, &fs), unix.Syncfs(fd), root.Close()); err != nil {
		return err
	}
	if !IsImage(st.Dev) {
		return fmt.Errorf("%s is not on an image", at)
	}
	loop, err := openNode(unix.Minor(st.Dev)) // keeps the image attached
	if err != nil {
		return err
	}
	defer loop.Close()
	if err := unix.Unmount(at, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW); err != nil {
		return fmt.Errorf("unmounting %s: %w", at, err)
	}
	device, err := claim(ctx, loop.Name())
	if err == nil {
		err = errors.Join(edit(device), device.Sync(), device.Close())
	}
	return errors.Join(err, mountDevice(loop.Name(), at, &fs))
}

// claim opens a device exclusively, which succeeds once the last user of its file system is gone.
func claim(ctx context.Context, path string) (*os.File, error) {
	ctx, cancel := context.WithTimeout(ctx, releaseTimeout)
	defer cancel()
	for {
		device, err := os.OpenFile(path, os.O_RDWR|os.O_EXCL, 0)
		if !errors.Is(err, unix.EBUSY) {
			return device, err
		}
		select {
		case <-time.After(time.Millisecond):
		case <-ctx.Done():
			return nil, fmt.Errorf("a process on this node uses the volume (see fuser -m %s): %w", path, err)
		}
	}
}
