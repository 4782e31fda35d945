package kubelet

import (
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/internal/runc"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// Kill implements [driver.Remover].
func (d *Driver) Kill(ctx context.Context, uid string) error {
	l, err := d.find(uid)
	if err != nil {
		return ignoreNotFound(err)
	}
	return l.kill(ctx)
}

// kill ends the pod's containers and placeholders. The sandbox is left to the kubelet.
func (l local) kill(ctx context.Context) (err error) {
	if l.replaced() {
		return nil
	}
	for _, c := range l.containers {
		if err = errors.Join(err, dismiss(c)); c.Cgroup != "" {
			err = errors.Join(err, freezerOf(c).KillAndWait(ctx))
		}
	}
	return err
}

// Remove implements [driver.Remover]. The Pod object never starts here again, unless the pod had ended by itself: the kubelet may
// then start it afresh, with its volumes.
func (d *Driver) Remove(ctx context.Context, uid string) error {
	if l, err := d.find(uid); err == nil && l.Phase == shim.Running && l.sandboxPid() == 0 {
		return d.Untrack(uid)
	}
	l, err := d.leave(func() (local, error) { return d.find(uid) })
	if err != nil {
		return ignoreNotFound(err)
	}
	return l.kill(ctx)
}

// leave durably records that a copy has left. That comes before its processes are killed, or the kubelet would restart them.
func (d *Driver) leave(find func() (local, error)) (local, error) {
	d.records.Lock()
	defer d.records.Unlock()
	l, err := find()
	if err != nil || l.Phase == shim.Left {
		return l, err
	}
	l.Phase = shim.Left
	if err := d.store.SaveCopy(l.Copy); err != nil {
		return l, err
	}
	return d.load(l.Key) // with the placeholders that were created meanwhile
}

// Unmount implements [driver.Remover]. containerd unmounts the root file system of a container that has started here.
func (d *Driver) Unmount(p state.Pod) error {
	l, err := d.find(p.UID)
	if err != nil || l.Phase != shim.Left {
		return ignoreNotFound(err)
	}
	return volumes.UnmountBelow(d.store.CopyPath(l.Copy, "containers"))
}

// RemoveDirs implements [driver.Remover]. The kubelet removes its own directories.
func (d *Driver) RemoveDirs(p state.Pod) error {
	l, err := d.find(p.UID)
	if err != nil || l.Phase != shim.Left {
		return ignoreNotFound(err)
	}
	return d.discard(l.Copy)
}

// discard deletes a copy that has no process. Its copied claims stay if the pod has run here: volumes of the cluster lead to them.
func (d *Driver) discard(c shim.Copy) error {
	for _, v := range c.Volumes {
		if v.Kind != shim.Claim || !v.Received || c.Ran {
			continue
		}
		if err := disk.RemoveVolume(v.Dir); err != nil {
			return err
		}
		_ = os.Remove(d.store.Path("claims", c.Move)) // with the last of its claims
	}
	trash, err := d.throwAway(c)
	if err != nil {
		return err
	}
	return os.RemoveAll(trash)
}

// throwAway moves a copy's directory to the trash, because deleting its files may take long.
func (d *Driver) throwAway(c shim.Copy) (trash string, err error) {
	d.records.Lock()
	defer d.records.Unlock()
	dir := d.store.CopyPath(c)
	if err := errors.Join(volumes.UnmountBelow(dir), os.MkdirAll(d.store.Path("trash"), 0o700)); err != nil {
		return "", err
	}
	inodes.Sweep()
	trash = d.store.Path("trash", c.Key+"."+rand.Text())
	if err := os.Rename(dir, trash); err != nil && !shim.Missing(err) {
		return "", err
	}
	if key, _ := os.Readlink(d.store.Path("uids", c.UID)); key == c.Key {
		err = os.Remove(d.store.Path("uids", c.UID))
	}
	return trash, err
}

// sweepAge is how long Sweep leaves a directory alone after a change, because its writer may not have finished.
const sweepAge = time.Minute

// Sweep removes the records and files of pods that the kubelet has removed, and applies limits that an earlier attempt has not.
func (d *Driver) Sweep(ctx context.Context) error {
	pods, err := d.store.List("pods")
	for _, pod := range pods {
		err = errors.Join(err, d.sweepPod(ctx, pod))
	}
	keys, listErr := d.store.List("copies")
	for _, key := range keys { // what a crash has left of a removal, or of a copy that was never complete
		l, loadErr := d.load(key)
		dir := d.store.Path("copies", key)
		if old(dir) && (shim.Missing(loadErr) || loadErr == nil && l.pod == "" && l.Phase != shim.Arriving) {
			l.Key = key
			err = errors.Join(err, d.discard(l.Copy))
		}
	}
	return errors.Join(err, listErr, d.sweepLinks(), d.emptyTrash())
}

func (d *Driver) sweepPod(ctx context.Context, pod string) error {
	c, err := d.store.CopyOf(pod)
	if err != nil || c.Guarded() {
		return err
	}
	l, err := d.withContainers(c, pod)
	if err != nil {
		return err
	}
	if !l.gone() || l.kubeletDir == "" && !old(d.store.Path("pods", pod)) {
		return d.tend(ctx, l)
	}
	if c.Key != "" {
		if err := d.discard(c); err != nil {
			return err
		}
	}
	return os.RemoveAll(d.store.Path("pods", pod))
}

// gone reports whether containerd and the kubelet have removed the pod. After a reboot, the kubelet's directory still exists.
func (l local) gone() bool {
	for _, c := range append(slices.Collect(maps.Values(l.containers)), l.sandbox) {
		if _, err := os.Stat(c.Bundle); !shim.Missing(err) {
			return false
		}
	}
	if l.kubeletDir == "" {
		return !l.Ran
	}
	_, own := os.Stat(l.kubeletDir)
	_, all := os.Stat(filepath.Dir(l.kubeletDir)) // the kubelet's disk may not be mounted yet
	return shim.Missing(own) && all == nil
}

// tend looks after a pod that is not moving. A container that has restarted has no use for the writable layer that it brought.
func (d *Driver) tend(ctx context.Context, l local) error {
	if l.Phase != shim.Running {
		return nil
	}
	for _, c := range l.containers {
		root, upper, _ := d.store.Overlay(l.Copy, c.Name)
		if _, err := os.Lstat(filepath.Dir(upper)); err != nil || c.Placeholder {
			continue
		}
		if err := runc.Unmount(root); err != nil {
			return err
		}
		if err := disk.RemoveVolume(upper); err != nil {
			return err
		}
	}
	if c, err := d.store.Copy(l.Key); err != nil || c.Phase != shim.Running { // a move has begun meanwhile
		return nil //nolint:nilerr // or the copy was removed
	}
	return d.applyLimits(ctx, l)
}

// sweepLinks removes the links to containers and copies that are gone.
func (d *Driver) sweepLinks() error {
	ids, err := d.store.List("ids")
	for _, id := range ids {
		if _, known := d.store.ContainerByID(id); !known && old(d.store.Path("ids", id)) {
			err = errors.Join(err, os.RemoveAll(d.store.Path("ids", id)))
		}
	}
	d.records.Lock()
	defer d.records.Unlock()
	uids, listErr := d.store.List("uids")
	for _, uid := range uids {
		if _, missing := d.find(uid); errors.Is(missing, driver.ErrNotFound) {
			err = errors.Join(err, os.RemoveAll(d.store.Path("uids", uid)))
		}
	}
	return errors.Join(err, listErr)
}

func (d *Driver) emptyTrash() error {
	names, err := d.store.List("trash")
	for _, name := range names {
		err = errors.Join(err, os.RemoveAll(d.store.Path("trash", name)))
	}
	return err
}

func old(file string) bool {
	info, err := os.Lstat(file)
	return err == nil && time.Since(info.ModTime()) > sweepAge
}
