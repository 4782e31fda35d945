// Package kubelet is the driver for pods that a kubelet runs under drover's runtime wrapper.
//
// It talks neither to the kubelet nor to containerd. The wrapper records their containers, and the driver directs the wrapper,
// both through the files of package shim. A pod is known here only once it is tracked or expected.
package kubelet

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/internal/runc"
	"github.com/drover-mesh/drover/state"
)

// Driver implements [driver.Driver].
type Driver struct {
	detach []string // see [driver.Layout]
	store  shim.Store
	log    *slog.Logger

	records sync.Mutex // held while a copy's record is changed or removed
	limits  sync.Mutex // held while the limits of a pod are changed
}

var _ driver.Driver = (*Driver)(nil)

// New returns the driver for the files in dir, which is normally [shim.Dir].
func New(dir string, detach []string, log *slog.Logger) (*Driver, error) {
	if err := durable.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	dir, err := filepath.EvalSymlinks(dir) // runc refuses a root with a link in its path
	if err != nil {
		return nil, err
	}
	d := &Driver{store: shim.Store(dir), detach: detach, log: log}
	d.mountClaims()
	return d, nil
}

// local is a copy with the containers that the kubelet has created for it.
type local struct {
	shim.Copy
	pod        string         // the UID of its Pod object, or ""
	sandbox    shim.Container // the latest one, which need not be the copy's
	containers map[string]shim.Container
	kubeletDir string // "" until a container has been created
}

// find returns the local copy of a pod of the mesh, also one that has left.
func (d *Driver) find(uid string) (local, error) {
	if shim.CheckNames(uid) != nil {
		return local{}, driver.ErrNotFound
	}
	key, err := os.Readlink(d.store.Path("uids", uid))
	var l local
	if err == nil {
		l, err = d.load(key)
	}
	if shim.Missing(err) || err == nil && l.UID != uid {
		return local{}, driver.ErrNotFound
	}
	return l, err
}

// present is find, but a copy that has left is not found.
func (d *Driver) present(uid string) (local, error) {
	l, err := d.find(uid)
	if err == nil && l.Phase == shim.Left {
		return local{}, driver.ErrNotFound
	}
	return l, err
}

func (d *Driver) load(key string) (local, error) {
	c, err := d.store.Copy(key)
	if err != nil {
		return local{}, err
	}
	return d.withContainers(c, d.store.PodOf(c))
}

func (d *Driver) withContainers(c shim.Copy, pod string) (l local, err error) {
	if l = (local{Copy: c, pod: pod}); pod == "" {
		return l, nil
	}
	if l.containers, err = d.store.Containers(pod); err != nil {
		return l, err
	}
	l.sandbox = l.containers[shim.Sandbox]
	delete(l.containers, shim.Sandbox)
	for _, container := range l.containers {
		l.kubeletDir = cmp.Or(l.kubeletDir, container.KubeletDir())
	}
	return l, nil
}

// change changes the record of a pod's local copy durably.
func (d *Driver) change(uid string, edit func(*local) error) error {
	d.records.Lock()
	defer d.records.Unlock()
	l, err := d.present(uid)
	if err != nil {
		return err
	}
	before, _ := json.Marshal(l.Copy) // it was read from JSON
	if err := edit(&l); err != nil {
		return err
	}
	if after, _ := json.Marshal(l.Copy); bytes.Equal(before, after) {
		return nil
	}
	return d.store.SaveCopy(l.Copy)
}

func ignoreNotFound(err error) error {
	if errors.Is(err, driver.ErrNotFound) {
		return nil
	}
	return err
}

// replaced reports whether the kubelet has started the pod afresh, in another sandbox. That is not the pod that the mesh knows.
func (l local) replaced() bool { return l.Sandbox != "" && l.Sandbox != l.sandbox.ID }

// sandboxPid returns the process ID of the copy's sandbox, or 0.
func (l local) sandboxPid() int {
	if s, alive := l.sandbox.State(); alive && !l.replaced() {
		return s.Pid
	}
	return 0
}

// lasting returns the containers that move with their processes and files, in the order of the spec.
func (l local) lasting() (all []shim.Container) {
	for _, m := range l.Members {
		if c, ok := l.containers[m.Name]; ok && !m.Once && !l.replaced() {
			all = append(all, c)
		}
	}
	return all
}

func freezerOf(c shim.Container) cgroup.Freezer { return cgroup.At(c.Cgroup).Freezer() }

// Cgroups returns the freezer directories of a pod's containers, also if it has left. Unlike [New], it changes nothing in dir.
func Cgroups(dir, uid string) (dirs []string, err error) {
	l, err := (&Driver{store: shim.Store(dir)}).find(uid)
	for _, c := range l.lasting() {
		if c.Cgroup != "" {
			dirs = append(dirs, freezerOf(c).Path())
		}
	}
	return dirs, ignoreNotFound(err)
}

// live returns the lasting containers that have a process.
func (l local) live() (all []shim.Container, err error) {
	for _, c := range l.lasting() {
		pids, err := cgroup.Remaining(freezerOf(c).Path())
		if err != nil {
			return nil, err
		}
		if len(pids) > 0 && c.Cgroup != "" {
			all = append(all, c)
		}
	}
	return all, nil
}

// UIDs implements [driver.Inventory].
func (d *Driver) UIDs() ([]string, error) { return d.store.List("uids") }

// Info implements [driver.Inventory].
func (d *Driver) Info(uid string) (driver.Info, error) {
	l, err := d.present(uid)
	info := driver.Info{Name: cmp.Or(l.MeshName, l.Name), Epoch: l.Epoch}
	for _, m := range l.Members {
		info.Containers = append(info.Containers, m.Name)
	}
	return info, err
}

// Status implements [driver.Inventory].
func (d *Driver) Status(uid string) (driver.Status, error) {
	l, err := d.present(uid)
	if err != nil {
		return driver.Status{}, err
	}
	status := driver.Status{Phase: driver.Exited}
	if l.Phase == shim.Arriving {
		status.Phase = driver.Created
	}
	for _, c := range l.lasting() {
		if _, alive := c.State(); !alive {
			continue
		}
		frozen, err := freezerOf(c).Frozen()
		if err != nil && !cgroup.Gone(err) {
			return driver.Status{}, err
		}
		if frozen {
			return driver.Status{Phase: driver.Frozen, Live: true}, nil
		}
		status = driver.Status{Phase: driver.Running, Live: true}
	}
	return status, nil
}

// Settings implements [driver.Manifests].
func (*Driver) Settings(p state.Pod) (driver.Settings, error) {
	var pod corev1.Pod
	if err := json.Unmarshal(p.Manifest, &pod); err != nil {
		return driver.Settings{}, fmt.Errorf("reading the manifest of pod %s: %w", p.Name, err)
	}
	s := driver.Settings{
		Mode: pod.Annotations[modeKey], OnDivergence: pod.Annotations[divergenceKey], FileIdentity: pod.Annotations[fileIdentityKey],
		Handover: pod.Annotations[handoverKey], Accept: preserve.Accepted(pod.Annotations[preserve.AcceptAnnotation]), MemoryLimits: map[string]int64{},
	}
	s.Restart = pod.Annotations[preserve.RestartAnnotation] == "true"
	s.Budget, _ = time.ParseDuration(pod.Annotations[budgetKey]) // absent, or refused by CheckMove
	for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		if limit := c.Resources.Limits.Memory().Value(); limit > 0 {
			s.MemoryLimits[c.Name] = limit
		}
	}
	return s, nil
}

// RuntimeVersion implements [driver.Checker].
func (*Driver) RuntimeVersion(ctx context.Context) (string, error) {
	return runc.Version(ctx, shim.RuncLink)
}

// Check implements [driver.Checker]. The kubelet admits the pod, so there is nothing to add.
func (*Driver) Check(state.Pod) ([]driver.Refusal, error) { return nil, nil }

// SetAddressesInUse keeps new pods on this node from getting these addresses.
func (d *Driver) SetAddressesInUse(addrs []netip.Addr) error { return d.store.SetAddressesInUse(addrs) }

// SetNetwork says which addresses new pods of the RuntimeClass get on this node.
func (d *Driver) SetNetwork(n shim.Network) error { return d.store.SetNetwork(n) }
