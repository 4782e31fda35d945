package host

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/driver/fileid"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// RootID names a container's root file system in the layer store. It also identifies the container on this node.
func RootID(uid, container string) string { return uid + "." + container }

// Dirs implements [driver.Files].
func (d *Driver) Dirs(p state.Pod) ([]driver.Dir, error) {
	var all []driver.Dir
	for _, c := range p.Containers {
		upper, err := d.layers.Upper(RootID(p.UID, c.Name))
		if err != nil {
			return nil, err
		}
		all = append(all, driver.Dir{Name: driver.RootPrefix + c.Name, Path: upper})
	}
	m, err := pod.ParseManifest(p.Manifest)
	if err != nil {
		return nil, err
	}
	return append(all, d.volumes(p, m)...), nil
}

// OwnDirs returns a pod's writable layers and emptyDirs. It needs no manifest.
func (d *Driver) OwnDirs(uid string, containers []string) (all []driver.Dir, err error) {
	for _, name := range containers {
		upper, err := d.layers.Upper(RootID(uid, name))
		if err != nil {
			return nil, err
		}
		all = append(all, driver.Dir{Name: driver.RootPrefix + name, Path: upper})
	}
	names, err := os.ReadDir(d.node.StatePath(node.EmptyDirs, uid))
	for _, v := range names {
		all = append(all, driver.Dir{Name: driver.VolumePrefix + v.Name(), Path: d.node.StatePath(node.EmptyDirs, uid, v.Name(), "data")})
	}
	if errors.Is(err, os.ErrNotExist) {
		return all, nil
	}
	return all, err
}

// MakeDirs implements [driver.Files].
func (d *Driver) MakeDirs(p state.Pod) ([]driver.Dir, error) {
	m, err := pod.ParseManifest(p.Manifest)
	if err != nil {
		return nil, err
	}
	all, err := d.makeVolumes(p, m)
	if err != nil {
		return nil, err
	}
	for _, c := range p.Containers {
		root, err := d.root(context.Background(), p.UID, c, d.layers.Prepare)
		if err != nil {
			return nil, err
		}
		all = append(all, driver.Dir{Name: driver.RootPrefix + c.Name, Path: root.Upper})
	}
	slices.SortFunc(all, func(a, b driver.Dir) int { return strings.Compare(a.Name, b.Name) })
	return all, nil
}

// LogFile implements [driver.Files].
func (d *Driver) LogFile(uid, container string) string { return d.runtime.LogFile(uid, container) }

// Unmount implements [driver.Remover].
func (d *Driver) Unmount(p state.Pod) error {
	for _, c := range p.Containers {
		if err := d.layers.Unmount(RootID(p.UID, c.Name)); err != nil {
			return err
		}
	}
	return nil
}

// RenewRoot gives a container that has exited a root file system with only the files of its image.
func (d *Driver) RenewRoot(ctx context.Context, p state.Pod, container string) error {
	i := slices.IndexFunc(p.Containers, func(c state.Container) bool { return c.Name == container })
	if i < 0 {
		return driver.ErrNotFound
	}
	if err := d.runtime.StopContainer(ctx, p.UID, container, 0); err != nil { // runc may still have the root mounted
		return err
	}
	if err := d.layers.ResetRoot(RootID(p.UID, container)); err != nil {
		return err
	}
	_, err := d.root(context.WithoutCancel(ctx), p.UID, p.Containers[i], d.layers.Mount)
	return err
}

// RemoveDirs implements [driver.Remover].
func (d *Driver) RemoveDirs(p state.Pod) error {
	for _, c := range p.Containers {
		upper, err := d.layers.Upper(RootID(p.UID, c.Name))
		if err == nil {
			err = inodes.Unmount(upper)
		}
		if err == nil {
			err = d.layers.RemoveRoot(RootID(p.UID, c.Name))
		}
		if err != nil {
			return err
		}
	}
	emptyDirs := d.node.StatePath(node.EmptyDirs, p.UID)
	names, _ := os.ReadDir(emptyDirs) // the removal reports what is wrong with it
	for _, name := range names {
		if err := inodes.Unmount(filepath.Join(emptyDirs, name.Name(), "data")); err != nil {
			return err
		}
	}
	return os.RemoveAll(emptyDirs)
}

// volumes returns the pod's volumes that drover keeps on disk: neither in-memory volumes nor host paths. It leaves out
// those that the pod borrows.
func (d *Driver) volumes(p state.Pod, m *pod.Manifest) (all []driver.Dir) {
	for _, v := range m.Volumes() {
		switch name := driver.VolumePrefix + v.Name; v.Kind {
		case pod.DiskVolume:
			all = append(all, driver.Dir{Name: name, Path: d.node.StatePath(node.EmptyDirs, p.UID, v.Name, "data")})
		case pod.NamedVolume:
			if !p.Borrows(v.Claim) {
				all = append(all, driver.Dir{Name: name, Path: d.node.VolumeDir(v.Claim), Claim: v.Claim})
			}
		case pod.MemoryVolume, pod.HostVolume:
		}
	}
	return all
}

// makeVolumes is volumes, but creates the missing directories.
func (d *Driver) makeVolumes(p state.Pod, m *pod.Manifest) ([]driver.Dir, error) {
	all := d.volumes(p, m)
	for _, dir := range all {
		mode := os.FileMode(0o777) // the mode that the kubelet gives an emptyDir
		if dir.Claim != "" {
			mode = 0o755
		}
		if err := inodes.Mount(dir.Path); err != nil {
			return nil, err
		}
		if err := makeDir(dir.Path, mode); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// makeDir creates a directory with exactly that mode, whatever the umask. An existing directory stays as it is.
func makeDir(dir string, mode os.FileMode) error {
	if _, err := os.Stat(dir); err == nil {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(dir), 0o700); err != nil {
		return err
	}
	draft := dir + durable.Draft // so that a killed agent can't leave it with the wrong mode
	if err := errors.Join(os.MkdirAll(draft, mode), os.Chmod(draft, mode)); err != nil {
		return err
	}
	return os.Rename(draft, dir)
}

// rootFunc provides a container's root file system: [volumes.Store.Mount], or [volumes.Store.Prepare], which doesn't mount it.
type rootFunc func(ctx context.Context, id string, layers []state.Digest) (volumes.Root, error)

// root calls rootOf once the image of a container's writable layer is mounted, if it has one.
func (d *Driver) root(ctx context.Context, uid string, c state.Container, rootOf rootFunc) (volumes.Root, error) {
	upper, err := d.layers.Upper(RootID(uid, c.Name))
	if err == nil {
		err = inodes.Mount(upper)
	}
	if err != nil {
		return volumes.Root{}, err
	}
	return rootOf(ctx, RootID(uid, c.Name), c.Layers)
}

// makeImages puts the volumes of a pod that keeps the identity of its files on images, so that their device numbers never change.
// That would not help a root file system: it shows the device number of its overlay.
func (d *Driver) makeImages(ctx context.Context, p state.Pod) error {
	m, err := pod.ParseManifest(p.Manifest)
	if err != nil || fileid.Policy(m.FileIdentity()) != fileid.Keep {
		return err
	}
	dirs, err := d.makeVolumes(p, m)
	if err != nil {
		return err
	}
	for _, dir := range dirs {
		if inodes.UsableFor(dir.Path) != nil { // the pod runs all the same, and preflight names the files that this affects
			continue
		}
		layout, err := inodes.LayoutOf(dir.Path)
		if err == nil {
			err = disk.EnsureImage(ctx, dir.Path, layout)
		}
		if errors.Is(err, disk.ErrNoRoom) {
			d.log.Warn("a volume stays a plain directory, so its device number changes in the next move", "pod", p.Name, "dir", dir.Name, "err", err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// spec creates the pod's directories and describes the pod to the runtime.
func (d *Driver) spec(ctx context.Context, p state.Pod, netns string, rootOf rootFunc) (pod.Spec, error) {
	m, err := pod.ParseManifest(p.Manifest)
	if err != nil {
		return pod.Spec{}, err
	}
	s := pod.Spec{UID: p.UID, Name: p.Name, Epoch: p.Epoch, Manifest: m, NetNS: netns, Address: p.Addr, Address6: p.Addr6, Volumes: map[string]string{}}
	s.KubeletEnv = p.KubeletEnv
	if _, err := d.makeVolumes(p, m); err != nil {
		return s, err
	}
	p.Borrowed = nil
	for _, dir := range d.volumes(p, m) {
		s.Volumes[strings.TrimPrefix(dir.Name, driver.VolumePrefix)] = dir.Path
	}
	for _, c := range p.Containers {
		root, err := d.root(ctx, p.UID, c, rootOf)
		if err != nil {
			return s, err
		}
		image, err := pod.ParseImageConfig(c.Config)
		if err != nil {
			return s, err
		}
		s.Containers = append(s.Containers, pod.Container{Name: c.Name, Init: c.Init, Root: root.Path, Image: image})
	}
	return s, nil
}
