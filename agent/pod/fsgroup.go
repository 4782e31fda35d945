package pod

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/internal/runc"
)

// applyFSGroup applies the pod's fsGroup, if it has one, to its volumes, as Kubernetes does
// (pkg/volume/volume_linux.go). The group owns every file, gets read and write access, and is inherited by new files.
// hostPath volumes are left alone. So is a shared volume that the pod only reads: it could lock out the pod that writes.
func (r *Runtime) applyFSGroup(s Spec) error {
	context := s.Manifest.pod.Spec.SecurityContext
	if context == nil || context.FSGroup == nil {
		return nil
	}
	rootOnly := context.FSGroupChangePolicy != nil && *context.FSGroupChangePolicy == corev1.FSGroupChangeOnRootMismatch
	for _, v := range s.Manifest.Volumes() {
		if v.Kind == HostVolume || v.ReadOnly || slices.Contains(s.InUse, v.Claim) && !s.Manifest.mountsWritable(v.Name) {
			continue
		}
		if err := chgrpTree(r.volumeDir(s, v), int(*context.FSGroup), rootOnly); err != nil {
			return fmt.Errorf("changing the group of volume %s to %d: %w", v.Name, *context.FSGroup, err)
		}
	}
	return nil
}

func (m *Manifest) mountsWritable(volume string) bool {
	return slices.ContainsFunc(slices.Concat(m.pod.Spec.InitContainers, m.pod.Spec.Containers), func(c corev1.Container) bool {
		return slices.ContainsFunc(c.VolumeMounts, func(mount corev1.VolumeMount) bool { return mount.Name == volume && !mount.ReadOnly })
	})
}

// chgrpTree works from the leaves up, so a correct root proves that the whole tree is done. Another pod may be using the
// directory, and can remove any file or replace it by a link.
func chgrpTree(dir string, group int, unlessRoot bool) error {
	if unlessRoot {
		info, err := os.Stat(dir)
		if err != nil {
			return err
		}
		if owner, bits := ownership(info); int(owner.Gid) == group && runc.Mode(info)&bits == bits {
			return nil
		}
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	var dirs []string
	err = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return unlessGone(err)
		}
		if entry.IsDir() {
			dirs = append(dirs, path)
			return nil
		}
		return unlessGone(chgrpFile(root, path, group))
	})
	for i := len(dirs) - 1; i >= 0 && err == nil; i-- {
		err = unlessGone(chgrpFile(root, dirs[i], group))
	}
	return err
}

func unlessGone(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// chgrpFile skips what is already correct, because on an overlay any change copies the file up.
func chgrpFile(root *os.Root, path string, group int) error {
	name, err := filepath.Rel(root.Name(), path)
	if err != nil {
		return err
	}
	file, err := root.OpenFile(name, unix.O_PATH|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	owner, bits := ownership(info)
	if int(owner.Gid) != group {
		if err := unix.Fchownat(int(file.Fd()), "", -1, group, unix.AT_EMPTY_PATH); err != nil {
			return &fs.PathError{Op: "chown", Path: path, Err: err}
		}
	}
	if info.Mode()&fs.ModeSymlink != 0 || runc.Mode(info)&bits == bits {
		return nil
	}
	// Use the mode from before the chown, which clears the set-ID bits.
	return unix.Chmod(fmt.Sprintf("/proc/self/fd/%d", file.Fd()), owner.Mode&0o7777|bits)
}

// ownership returns a file's owner and the mode bits that the group needs.
func ownership(info fs.FileInfo) (owner *syscall.Stat_t, bits uint32) {
	owner, bits = info.Sys().(*syscall.Stat_t), 0o660
	if info.IsDir() {
		bits = unix.S_ISGID | 0o770
	}
	return owner, bits
}
