package pod

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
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

// prepareRoot runs before each start of a container. It empties /dev, creates the image's volumes, and updates the
// mounts in the container's configuration. Only now, with no process in the container, can paths in its root be
// resolved safely.
func (r *Runtime) prepareRoot(s Spec, c Container) error {
	path := r.container(s.UID, c.Name).config()
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var bundle specs.Spec
	if err := json.Unmarshal(data, &bundle); err != nil {
		return fmt.Errorf("reading %s: %w", path, err)
	}
	mounts, err := r.mounts(s, c, false)
	if err != nil {
		return err
	}
	if err := emptyDev(c.Root); err != nil {
		return fmt.Errorf("creating /dev: %w", err)
	}
	var writable []specs.Mount
	for _, dir := range append([]string{"/dev"}, slices.Sorted(maps.Keys(c.Image.Volumes))...) {
		bind, err := selfBind(c.Root, dir)
		if err != nil {
			return fmt.Errorf("creating the image's volume %s: %w", dir, err)
		}
		if bind.Destination == "" || hidden(bind.Destination, mounts) || hidden(bind.Destination, writable) {
			continue
		}
		if err := makeVolumeDir(bind.Source); err != nil {
			return fmt.Errorf("creating the image's volume %s: %w", dir, err)
		}
		// A link may sort before the directory that it points into. A source must not be in another writable mount.
		writable = slices.DeleteFunc(writable, func(m specs.Mount) bool { return hidden(m.Destination, []specs.Mount{bind}) })
		writable = append(writable, bind)
	}
	if bundle.Root.Readonly {
		if len(writable) > 0 && writable[0].Destination == "/dev" {
			writable[0].Destination = devAlias
		}
		mounts = append(writable, mounts...)
	}
	bundle.Mounts, bundle.Linux.MaskedPaths = mounts, maskedFiles()
	return writeJSON(path, bundle)
}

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
