package mover

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/shim"
)

// holdName names the files of a [VolumeHold]. No volume or container can have that name.
const holdName = "_drover-hold"

// VolumeHold is the [Hook] that keeps the volumes of a pod that runs without its Pod object; see [kube.Move.Replaces].
//
// A kubelet that restarts then takes the pod for an orphan. It unmounts and empties its volumes at once, and kills the cgroup of an
// orphan without volumes. It asks no runtime for either. But it first removes each volume's directory in volume-subpaths, and
// tries again later if a file is left there (doCleanSubPaths in pkg/volume/util/subpath).
type VolumeHold struct {
	Store shim.Store
	// Dir has a link to the kubelet's directory of each held pod.
	Dir string
}

func (h VolumeHold) link(m kube.Move) string { return filepath.Join(h.Dir, m.ID+".hold") }

// ownVolume is an empty volume, for a pod that has no other.
func ownVolume(podDir string) string {
	return filepath.Join(podDir, "volumes", "kubernetes.io~empty-dir", holdName)
}

// Check implements [Hook].
func (VolumeHold) Check(context.Context, kube.Move, migrate.Role) (kube.Findings, error) {
	return kube.Findings{}, nil
}

// Begin implements [Hook].
func (h VolumeHold) Begin(_ context.Context, m kube.Move, end migrate.Role) error {
	if end != migrate.AsSource || !m.Replaces() {
		return nil
	}
	containers, err := h.Store.Containers(string(m.Pod.UID))
	if err != nil {
		return err
	}
	for _, c := range containers {
		if podDir := c.KubeletDir(); podDir != "" {
			return wrap(h.hold(m, podDir), "keeping the kubelet from removing the pod's volumes")
		}
	}
	return errors.New("the kubelet's directory for the pod was not found")
}

func (h VolumeHold) hold(m kube.Move, podDir string) error {
	if err := durable.MkdirAll(h.Dir, 0o700); err != nil {
		return err
	}
	if err := errors.Join(shim.Link(h.link(m), podDir), os.MkdirAll(ownVolume(podDir), 0o750)); err != nil {
		return err
	}
	volumes, err := filepath.Glob(filepath.Join(podDir, "volumes", "*", "*"))
	for _, volume := range volumes {
		dir := filepath.Join(podDir, "volume-subpaths", filepath.Base(volume))
		err = errors.Join(err, os.MkdirAll(dir, 0o750), os.WriteFile(filepath.Join(dir, holdName), nil, 0o600))
	}
	return err
}

// Finish implements [Hook].
func (h VolumeHold) Finish(_ context.Context, m kube.Move, end migrate.Role, _ bool) error {
	podDir, err := os.Readlink(h.link(m))
	if end != migrate.AsSource || shim.Missing(err) {
		return nil
	} else if err != nil {
		return err
	}
	holds, err := filepath.Glob(filepath.Join(podDir, "volume-subpaths", "*", holdName))
	for _, hold := range holds {
		err = errors.Join(err, os.RemoveAll(hold))
		_ = os.Remove(filepath.Dir(hold)) // unless a container mounts a subPath
	}
	if err := errors.Join(err, os.RemoveAll(ownVolume(podDir)), h.unmountLocal(m, podDir)); err != nil {
		return err
	}
	return os.Remove(h.link(m))
}

// unmountLocal unmounts the local volumes of a Pod object that never starts again. A restarted kubelet tries that only once, and
// the hold may have made it fail.
func (h VolumeHold) unmountLocal(m kube.Move, podDir string) error {
	c, err := h.Store.CopyOf(string(m.Pod.UID))
	if err != nil || c.Phase != shim.Left {
		return err
	}
	dirs, err := filepath.Glob(filepath.Join(podDir, "volumes", "kubernetes.io~local-volume", "*"))
	for _, dir := range dirs {
		_ = unix.Unmount(dir, unix.UMOUNT_NOFOLLOW) // usually the kubelet was first
	}
	return err
}
