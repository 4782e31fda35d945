package pod

import (
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/runc"
)

// adoptNamedVolumes gives each new named volume the owner and mode of its mount point in the image, as Docker does, so
// that the image's user can write to it. The first container whose image says something about it decides.
func (r *Runtime) adoptNamedVolumes(s Spec) error {
	for _, c := range s.Containers {
		containerSpec, err := s.containerSpec(c)
		if err != nil {
			return err
		}
		for _, m := range containerSpec.VolumeMounts {
			v, _ := s.Manifest.volume(m.Name)
			if v.Kind != NamedVolume || v.ReadOnly || m.ReadOnly || m.SubPath != "" {
				continue
			}
			if err := adopt(r.volumeDir(s, v), c.Root, m.MountPath); err != nil {
				return fmt.Errorf("setting the owner of volume %s: %w", v.Name, err)
			}
		}
	}
	return nil
}

// adopt copies the owner and mode of a directory in a root file system to a volume that is still as it was created:
// empty, root's, and with mode 0755.
func adopt(volume, root, mountPath string) error {
	dir, err := os.Open(volume)
	if err != nil {
		return err
	}
	defer dir.Close()
	var st unix.Stat_t
	if err := unix.Fstat(int(dir.Fd()), &st); err != nil || st.Uid != 0 || st.Gid != 0 || st.Mode != unix.S_IFDIR|0o755 {
		return err
	}
	if _, err := dir.Readdirnames(1); !errors.Is(err, io.EOF) {
		return err
	}
	point, err := runc.OpenInRoot(root, mountPath, unix.O_PATH|unix.O_DIRECTORY)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer point.Close()
	if err := unix.Fstat(int(point.Fd()), &st); err != nil {
		return err
	}
	return errors.Join(dir.Chown(int(st.Uid), int(st.Gid)), unix.Fchmod(int(dir.Fd()), st.Mode&0o7777))
}
