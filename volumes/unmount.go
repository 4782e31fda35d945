package volumes

import (
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"
)

// UnmountBelow detaches all mounts below dir in this mount namespace, even busy ones. Open files on them stay usable until they
// are closed. A mount at dir itself stays. dir must be absolute and contain no symbolic links.
func UnmountBelow(dir string) error {
	mounts, err := mountsBelow(dir)
	if err != nil {
		return err
	}
	slices.Reverse(mounts) // later mounts may be on top of earlier ones
	for _, m := range mounts {
		if m.Mountpoint == dir {
			continue
		}
		err := unix.Unmount(m.Mountpoint, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
		if err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOENT) { // already detached with its parent
			return fmt.Errorf("unmounting %s: %w", m.Mountpoint, err)
		}
	}
	return nil
}
