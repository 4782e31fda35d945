package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/internal/runc"
	"github.com/drover-mesh/drover/state"
)

// RuntimeVersion implements [driver.Checker].
func (d *Driver) RuntimeVersion(ctx context.Context) (string, error) { return d.runtime.Version(ctx) }

// Check implements [driver.Checker].
func (d *Driver) Check(p state.Pod) ([]driver.Refusal, error) {
	m, err := pod.ParseManifest(p.Manifest)
	if err != nil {
		return nil, err
	}
	missing := d.runtime.MissingControllers(m)
	if len(missing) == 0 {
		return nil, nil
	}
	return []driver.Refusal{{
		Reason: fmt.Sprintf("its cgroups have no controller for %s, which the pod's resources need", strings.Join(missing, " and ")),
		Fix:    "boot it with the controllers (on the kernel's command line: cgroup_enable=" + strings.Join(missing, ",") + ")",
	}}, nil
}

// Stage implements [driver.Restorer].
func (d *Driver) Stage(ctx context.Context, p state.Pod, netns string, h driver.History) (driver.Restore, error) {
	spec, err := d.spec(ctx, p, netns, d.layers.Mount)
	if err != nil {
		return nil, err
	}
	staged, err := d.runtime.Restore(ctx, spec, recordOf(h))
	if err != nil {
		return nil, err
	}
	return restore{d, staged}, nil
}

// StageEarly implements [driver.Restorer]. It leaves the root file systems unmounted, because overlayfs forbids changes
// under a mounted overlay.
func (d *Driver) StageEarly(ctx context.Context, p state.Pod, netns string) (driver.EarlyRestore, error) {
	spec, err := d.spec(ctx, p, netns, d.layers.Prepare)
	if err != nil {
		return nil, err
	}
	staged, possible, err := d.runtime.RestoreAhead(ctx, spec)
	if err != nil || !possible {
		return nil, err
	}
	return earlyRestore{restore{d, staged}, p}, nil
}

// Install records a pod that has arrived without processes. It mounts no root file system.
func (d *Driver) Install(ctx context.Context, p state.Pod, h driver.History) error {
	spec, err := d.spec(ctx, p, "", d.layers.Prepare)
	if err != nil {
		return err
	}
	return d.runtime.Install(spec, recordOf(h))
}

// Vacate kills a pod that has been dumped, and frees its memory. The pod is then as after a reboot, with the history of its dump.
func (d *Driver) Vacate(ctx context.Context, uid string, h driver.History) error {
	if err := d.runtime.Kill(ctx, uid); err != nil {
		return err
	}
	return errors.Join(d.runtime.Recall(uid, recordOf(h)), d.runtime.RemoveShared(uid))
}

// MemoryDirs returns a pod's /dev/shm and memory volumes, named as in [driver.Layout]. They may not exist.
func (d *Driver) MemoryDirs(p state.Pod) (map[string]string, error) {
	m, err := pod.ParseManifest(p.Manifest)
	if err != nil {
		return nil, err
	}
	return d.runtime.MemoryDirs(pod.Spec{UID: p.UID, Manifest: m}), nil
}

// MountMemoryDirs mounts and returns them, so that the caller can fill them before the pod starts.
func (d *Driver) MountMemoryDirs(p state.Pod) (map[string]string, error) {
	m, err := pod.ParseManifest(p.Manifest)
	if err != nil {
		return nil, err
	}
	spec := pod.Spec{UID: p.UID, Manifest: m}
	return d.runtime.MemoryDirs(spec), d.runtime.MountMemoryDirs(spec)
}

// Finish implements [driver.Restorer].
func (d *Driver) Finish(uid string) error { return d.runtime.Finish(uid) }

// SetEpoch implements [driver.Restorer].
func (d *Driver) SetEpoch(uid string, epoch uint64) error {
	return translate(d.runtime.Renew(uid, epoch))
}

// Reset implements [driver.Restorer]. Left in place, System V objects would keep their ids, tmpfs files their space, and
// CRIU's ghost files their names.
func (d *Driver) Reset(ctx context.Context, p state.Pod) error {
	return errors.Join(d.runtime.RemoveShared(p.UID), d.removeGhostFiles(ctx, p))
}

func (d *Driver) removeGhostFiles(ctx context.Context, p state.Pod) error {
	m, err := pod.ParseManifest(p.Manifest)
	if err != nil {
		return err
	}
	dirs, err := d.makeVolumes(p, m)
	if err != nil {
		return err
	}
	for _, dir := range dirs {
		if err := disk.RemoveGhostFiles(dir.Path, dir.Path); err != nil {
			return err
		}
	}
	for _, c := range p.Containers {
		root, err := d.root(ctx, p.UID, c, d.layers.Mount)
		if err == nil {
			err = disk.RemoveGhostFiles(root.Upper, root.Path) // through the overlay, which forbids changes under it
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func recordOf(h driver.History) pod.Record {
	r := pod.Record{IPC: h.IPC}
	for _, c := range h.Containers {
		r.Containers = append(r.Containers, pod.ContainerRecord(c))
	}
	return r
}

// restore implements [driver.Restore].
type restore struct {
	driver *Driver
	staged pod.Restore
}

func (r restore) Bundles() (all []driver.Bundle) {
	for _, c := range r.staged.Containers {
		all = append(all, driver.Bundle{
			Name: c.Name, Command: c.Command, Env: c.Env, MonitorPid: c.MonitorPid, CRIUConfig: c.CRIUConfig, Gate: c.Gate,
			Config: c.Config, Cgroup: c.Freezer.Path(), RuntimeLog: c.RuntimeLog, ReadOnly: c.ReadOnly, Mounts: c.Mounts,
		})
	}
	return all
}

func (r restore) Tmpfs() map[string]string { return r.staged.Memory }

func (r restore) Bind(bind func(runc.SubPath) error) error {
	return r.driver.runtime.BindSubPathsWith(r.staged, bind)
}

// earlyRestore implements [driver.EarlyRestore].
type earlyRestore struct {
	restore
	pod state.Pod
}

// Launch gives runc an empty tmpfs as the container's root, in which it creates the mount points. Bind puts the real
// root in its place.
func (r earlyRestore) Launch(b driver.Bundle, start func() error) (err error) {
	i := slices.IndexFunc(r.staged.Containers, func(c pod.ContainerRestore) bool { return c.Name == b.Name })
	if i < 0 {
		return fmt.Errorf("pod %s has no container %s", r.pod.Name, b.Name)
	}
	c := r.staged.Containers[i]
	if err := unix.Mount("tmpfs", c.Root, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=0755"); err != nil {
		return fmt.Errorf("mounting a tmpfs at %s: %w", c.Root, err)
	}
	defer func() { err = errors.Join(err, r.driver.layers.Unmount(RootID(r.pod.UID, c.Name))) }()
	if err := start(); err != nil {
		return err
	}
	if err := unix.Unmount(c.Bound, unix.UMOUNT_NOFOLLOW); err != nil {
		return fmt.Errorf("unmounting %s: %w", c.Bound, err)
	}
	return nil
}

func (r earlyRestore) Complete(ctx context.Context, h driver.History) error {
	if err := r.driver.runtime.Recall(r.pod.UID, recordOf(h)); err != nil {
		return err
	}
	for _, c := range r.pod.Containers {
		if _, err := r.driver.layers.Mount(ctx, RootID(r.pod.UID, c.Name), c.Layers); err != nil {
			return err
		}
	}
	return nil
}

func (r earlyRestore) Bind(func(runc.SubPath) error) error {
	for _, c := range r.staged.Containers {
		if err := unix.Mount(c.Root, c.Bound, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
			return fmt.Errorf("container %s: binding its root file system: %w", c.Name, err)
		}
	}
	return nil
}
