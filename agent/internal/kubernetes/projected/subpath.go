package projected

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// keptDir holds the source's contents of subPath mounts. It is in the volume, so that a Secret stays in memory and goes with the pod.
const keptDir = "..drover-subpaths"

// eachSubPath calls do for the bind mounts that the kubelet has made for a volume's subPath mounts. The volume is at
// POD/volumes/PLUGIN/NAME, and they are at POD/volume-subpaths/NAME/CONTAINER/INDEX (pkg/volume/util/subpath).
func eachSubPath(name string, volume *os.Root, do func(binds *os.Root, at string) error) error {
	binds, err := os.OpenRoot(filepath.Join(volume.Name(), "../../../volume-subpaths", name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer binds.Close()
	whole, err := volume.Stat(".")
	if err != nil {
		return err
	}
	all, err := fs.Glob(binds.FS(), "*/*")
	if err != nil {
		return err
	}
	for _, at := range all {
		info, err := binds.Lstat(at)
		if err == nil && !os.SameFile(info, whole) { // the subPath "." is an ordinary mount
			err = do(binds, at)
		}
		if err != nil {
			return fmt.Errorf("the subPath mount %s: %w", at, err)
		}
	}
	return nil
}

func readSubPaths(name string, volume *os.Root, left *budget) (map[string]tree, error) {
	trees := map[string]tree{}
	return trees, eachSubPath(name, volume, func(binds *os.Root, at string) (err error) {
		trees[at], err = readTree(binds, at, left)
		return err
	})
}

// loadSubPaths replaces the kubelet's bind mounts whose contents differ from the source's. When a container restarts, the kubelet
// notices that and mounts the current contents, as it does after an update.
func loadSubPaths(name string, volume *os.Root, sources map[string]tree) error {
	return eachSubPath(name, volume, func(binds *os.Root, at string) error {
		source, ok := sources[at]
		if !ok {
			return nil
		}
		own, err := readTree(binds, at, newBudget())
		switch {
		case err != nil:
			return err
		case own.equal(source) && !unlinked(binds, at):
			return source.setTimes(binds, at)
		case own[0].Mode.IsDir() != source[0].Mode.IsDir():
			return errors.New("it is a file on one node and a directory on the other, because a key was added or removed; restart the container")
		}
		kept, point := path.Join(keptDir, at), filepath.Join(binds.Name(), at)
		if err := unix.Unmount(point, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW); err != nil && !errors.Is(err, unix.EINVAL) {
			return os.NewSyscallError("umount", err)
		}
		if err := errors.Join(volume.MkdirAll(path.Dir(kept), 0o700), volume.RemoveAll(kept)); err != nil {
			return err
		}
		if err := source.write(volume, kept); err != nil {
			return err
		}
		return os.NewSyscallError("mount", unix.Mount(filepath.Join(volume.Name(), kept), point, "", unix.MS_BIND, ""))
	})
}

// unlinked reports whether an update has removed what a bind mount shows. CRIU could not mount it again.
func unlinked(binds *os.Root, at string) bool {
	var st unix.Stat_t
	return unix.Lstat(filepath.Join(binds.Name(), at), &st) == nil && st.Nlink == 0
}
