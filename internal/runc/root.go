package runc

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	securejoin "github.com/cyphar/filepath-securejoin"
	specs "github.com/opencontainers/runtime-spec/specs-go"
)

// A container's /dev and the volumes that its image declares are directories in its root file system. They move with
// its other files, and CRIU has no tmpfs to archive. If the root is read-only, each is bind-mounted onto itself to stay
// writable. CRIU restores such a mount by itself, so the next node needs to know nothing about it.

// devAlias is a link to /dev that exists while runc creates a container. Given a bind mount on "/dev" by that name, runc
// creates no devices, and leaves the host's /dev/null open as stdin, which CRIU can't dump (needsSetupDev in
// libcontainer).
const devAlias = "/dev/.self"

// PrepareRoot empties /dev and creates the image's volumes in a root file system that no process uses. It returns mounts, with
// those added that keep these directories writable. Call [Created] once runc has created the container.
func PrepareRoot(root specs.Root, volumes []string, mounts []specs.Mount) ([]specs.Mount, error) {
	if err := emptyDev(root.Path); err != nil {
		return nil, fmt.Errorf("creating /dev: %w", err)
	}
	var writable []specs.Mount
	for _, dir := range append([]string{"/dev"}, volumes...) {
		bind, err := selfBind(root.Path, dir)
		if err != nil {
			return nil, fmt.Errorf("creating the image's volume %s: %w", dir, err)
		}
		if bind.Destination == "" || Hidden(bind.Destination, mounts) || Hidden(bind.Destination, writable) {
			continue
		}
		if err := makeVolumeDir(bind.Source); err != nil {
			return nil, fmt.Errorf("creating the image's volume %s: %w", dir, err)
		}
		// A link may sort before the directory that it points into. A source must not be in another writable mount.
		writable = slices.DeleteFunc(writable, func(m specs.Mount) bool { return Hidden(m.Destination, []specs.Mount{bind}) })
		writable = append(writable, bind)
	}
	if root.Readonly {
		if len(writable) > 0 && writable[0].Destination == "/dev" {
			writable[0].Destination = devAlias
		}
		mounts = append(writable, mounts...)
	}
	return mounts, nil
}

// Created removes what [PrepareRoot] has put into a root file system only for runc.
func Created(root string) error { return os.Remove(filepath.Join(root, devAlias)) }

// emptyDev replaces /dev with a directory for runc to fill. runc would keep a regular file in the place of a device.
func emptyDev(root string) error {
	dev := filepath.Join(root, "dev")
	if err := os.RemoveAll(dev); err != nil {
		return err
	}
	if err := makeVolumeDir(dev); err != nil {
		return err
	}
	return os.Symlink(".", filepath.Join(root, devAlias))
}

// selfBind returns a mount of a path in a root file system onto itself. For the root it has no destination.
func selfBind(root, path string) (specs.Mount, error) {
	source, err := securejoin.SecureJoin(root, path)
	return specs.Mount{
		Destination: strings.TrimPrefix(source, filepath.Clean(root)), Type: "bind", Source: source, Options: []string{"bind", "rprivate", "rw"},
	}, err
}

// makeVolumeDir creates a directory and its parents with mode 0755, whatever the umask. What exists stays as it is.
func makeVolumeDir(dir string) error {
	if _, err := os.Lstat(dir); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err := makeVolumeDir(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	return os.Chmod(dir, 0o755)
}
