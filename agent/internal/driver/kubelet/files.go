package kubelet

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/internal/runc"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// Directories of a copy.
const (
	volumesDir = "volumes" // VOLUME/data: the emptyDirs that the pod has brought
	logsDir    = "logs"    // CONTAINER: the logs from the source, while the pod arrives
)

// Dirs implements [driver.Files]. For a pod that is not here yet, it returns where its writable layers and volumes would be.
func (d *Driver) Dirs(p state.Pod) ([]driver.Dir, error) {
	l, err := d.find(p.UID)
	if !errors.Is(err, driver.ErrNotFound) {
		return d.dirs(l), err
	}
	var pod corev1.Pod
	if err := json.Unmarshal(p.Manifest, &pod); err != nil {
		return nil, fmt.Errorf("reading the manifest of pod %s: %w", p.Name, err)
	}
	var all []driver.Dir
	future := d.store.Path("copies", "future", "files", "data")
	for _, c := range p.Containers {
		all = append(all, driver.Dir{Name: driver.RootPrefix + c.Name, Path: future})
	}
	for _, v := range pod.Spec.Volumes {
		all = append(all, driver.Dir{Name: driver.VolumePrefix + v.Name, Path: future})
	}
	return all, nil
}

// dirs returns the writable layers and volumes of a copy, sorted by name.
func (d *Driver) dirs(l local) (all []driver.Dir) {
	for _, m := range l.Members {
		upper := l.containers[m.Name].Upper
		if l.Phase == shim.Arriving {
			_, upper, _ = d.store.Overlay(l.Copy, m.Name)
		}
		if !m.Once && upper != "" {
			all = append(all, driver.Dir{Name: driver.RootPrefix + m.Name, Path: upper})
		}
	}
	for _, v := range l.Volumes {
		if (v.Kind == shim.Disk || v.Kind == shim.Claim) && l.mounts(v.Name) {
			all = append(all, driver.Dir{Name: driver.VolumePrefix + v.Name, Path: v.Path(l.kubeletDir)})
		}
	}
	slices.SortFunc(all, func(a, b driver.Dir) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// MakeDirs implements [driver.Files]. On a source they are containerd's and the kubelet's, and exist.
func (d *Driver) MakeDirs(p state.Pod) ([]driver.Dir, error) {
	l, err := d.present(p.UID)
	if err != nil {
		return nil, err
	}
	all := d.dirs(l)
	if l.Phase != shim.Arriving {
		return all, nil
	}
	for _, dir := range all { // each gets its owner and mode from the source
		if err := inodes.Mount(dir.Path); err != nil {
			return nil, err
		}
		if err := durable.MkdirAll(dir.Path, 0o700); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// LogFile implements [driver.Files].
func (d *Driver) LogFile(uid, container string) string {
	l, err := d.present(uid)
	if err != nil {
		return d.store.Path("trash", "log")
	}
	if l.Phase == shim.Arriving {
		return d.store.CopyPath(l.Copy, logsDir, container)
	}
	return l.kubeletLog(container)
}

// kubeletLog returns the file to which containerd writes a container's output. Its name is the container's restart count.
func (l local) kubeletLog(container string) string {
	dir, latest := filepath.Join(cmp.Or(l.sandbox.LogDir, l.sandbox.Bundle), container), 0
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if n, err := strconv.Atoi(strings.TrimSuffix(e.Name(), ".log")); err == nil {
			latest = max(latest, n)
		}
	}
	return filepath.Join(dir, strconv.Itoa(latest)+".log")
}

// showLogs brings the kubelet's logs of an arriving pod up to date with those from the source. A placeholder writes nothing, and
// containerd appends what the restored container writes. The pod matters more than its logs, so a failure is only logged.
func (d *Driver) showLogs(l local) {
	for _, c := range l.lasting() {
		if err := disk.CatchUp(l.kubeletLog(c.Name), d.store.CopyPath(l.Copy, logsDir, c.Name)); err != nil && !shim.Missing(err) {
			d.log.Warn("could not keep the earlier lines of a container's log", "pod", l.Namespace+"/"+l.Name, "uid", l.UID, "container", c.Name, "err", err)
		}
	}
}

// clearSubPaths removes the directories that the kubelet has created for each subPath of an in-memory volume, because the source
// may have a file there. That includes the kubelet's mount point, on which it could not bind a file when the container restarts.
func (l local) clearSubPaths() {
	if live, err := l.live(); err != nil || len(live) > 0 || l.Phase != shim.Arriving {
		return
	}
	for _, member := range l.Members {
		for i, m := range member.Mounts {
			v := l.Volume(m.Volume)
			if m.SubPath == "" || v.Kind != shim.Memory {
				continue
			}
			if point := filepath.Join(l.kubeletDir, "volume-subpaths", v.Name, member.Name, strconv.Itoa(i)); runc.Unmount(point) == nil {
				_ = os.Remove(point) // the kubelet creates it again
			}
			if root, err := os.OpenRoot(v.Path(l.kubeletDir)); err == nil {
				if info, err := root.Lstat(m.SubPath); err == nil && info.IsDir() {
					_ = root.Remove(m.SubPath) // one that holds another subPath is a directory on the source too
				}
				root.Close()
			}
		}
	}
}

// mountRoot mounts the root file system of a placeholder: the writable layer from the source, on containerd's layers of the image.
func (d *Driver) mountRoot(l local, c shim.Container) error {
	root, upper, work := d.store.Overlay(l.Copy, c.Name)
	if err := errors.Join(os.MkdirAll(root, 0o700), inodes.Mount(upper), os.MkdirAll(work, 0o700)); err != nil {
		return err
	}
	if mounted, err := runc.IsMount(root); err != nil || mounted {
		return err
	}
	return volumes.MountOverlay(volumes.Root{Path: root, Upper: upper, Work: work}, c.Lowers)
}

// mountClaims mounts the file systems of copied claims after a reboot. Pods without the wrapper may use those too.
func (d *Driver) mountClaims() {
	dirs, _ := filepath.Glob(d.store.Path("claims", "*", "*", "data")) // fails only for a bad pattern
	for _, dir := range dirs {
		if err := inodes.Mount(dir); err != nil {
			d.log.Error("could not mount a copied claim; pods that use it can't start", "dir", dir, "err", err)
		}
	}
}
