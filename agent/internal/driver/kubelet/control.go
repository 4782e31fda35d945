package kubelet

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
	"github.com/drover-mesh/drover/internal/kube/shim"
)

// eachLive calls do for the freezer of each container that has a process. The pod's own cgroup is never frozen for a move: CRIU
// briefly thaws the container that it dumps.
func (d *Driver) eachLive(uid string, do func(cgroup.Freezer) error) error {
	l, err := d.present(uid)
	if err != nil {
		return err
	}
	live, err := l.live()
	for _, c := range live {
		if failed := do(freezerOf(c)); failed != nil {
			err = errors.Join(err, fmt.Errorf("container %s: %w", c.Name, failed))
		}
	}
	return err
}

// BeginFreeze implements [driver.Freezer].
func (d *Driver) BeginFreeze(uid string) error { return d.eachLive(uid, cgroup.Freezer.BeginFreeze) }

// Freeze implements [driver.Freezer].
func (d *Driver) Freeze(ctx context.Context, uid string) error {
	return d.eachLive(uid, func(f cgroup.Freezer) error { return f.Freeze(ctx) })
}

// Thaw implements [driver.Freezer].
func (d *Driver) Thaw(_ context.Context, uid string) error {
	return d.eachLive(uid, cgroup.Freezer.Thaw)
}

// podGroup returns the cgroup that the kubelet has made for the pod.
func (l local) podGroup() (cgroup.Group, error) {
	if l.sandbox.Cgroup == "" || l.replaced() {
		return cgroup.Group{}, fmt.Errorf("pod %s/%s has no sandbox: %w", l.Namespace, l.Name, driver.ErrNotFound)
	}
	return cgroup.At(filepath.Dir(l.sandbox.Cgroup)), nil
}

func (d *Driver) podGroup(uid string) (cgroup.Group, error) {
	l, err := d.present(uid)
	if err != nil {
		return cgroup.Group{}, err
	}
	return l.podGroup()
}

// PodCgroup implements [driver.PodFreezer]. The kubelet's pods have no failover policy, so none is fenced before it starts.
func (d *Driver) PodCgroup(_ context.Context, uid string) (driver.Cgroup, error) {
	g, err := d.podGroup(uid)
	if err != nil {
		return nil, err
	}
	return g.Freezer(), nil
}

// PodFrozen implements [driver.PodFreezer].
func (d *Driver) PodFrozen(uid string) (bool, error) {
	g, err := d.podGroup(uid)
	if err != nil {
		return false, ignoreNotFound(err)
	}
	frozen, err := g.Freezer().Frozen()
	if cgroup.Gone(err) {
		return false, nil
	}
	return frozen, err
}

// KillFenced implements [driver.PodFreezer].
func (d *Driver) KillFenced(uid string) error {
	if frozen, err := d.PodFrozen(uid); err != nil || !frozen {
		return err
	}
	g, err := d.podGroup(uid)
	if err == nil {
		err = d.eachLive(uid, func(f cgroup.Freezer) error { _, err := f.Kill(); return err })
	}
	if err != nil {
		return err
	}
	return g.Freezer().Thaw()
}

// KillRestored kills the containers that a move has just restored, for the kubelet to restart them. After Unprotect it does nothing.
func (d *Driver) KillRestored(uid string) error {
	if l, err := d.present(uid); err != nil || l.Phase != shim.Arriving {
		return ignoreNotFound(err)
	}
	return d.eachLive(uid, func(f cgroup.Freezer) error { _, err := f.Kill(); return err })
}

// Prioritize implements [driver.Priority]. It does nothing, because the kubelet sets the weight of its pods.
func (*Driver) Prioritize(string) error { return nil }

// Deprioritize implements [driver.Priority].
func (*Driver) Deprioritize(string) error { return nil }

// SuspendPriority implements [driver.Priority].
func (*Driver) SuspendPriority() (resume func() error, err error) {
	return func() error { return nil }, nil
}

// CPUTime implements [driver.CPU].
func (d *Driver) CPUTime(uid string) (time.Duration, error) {
	g, err := d.podGroup(uid)
	if err != nil {
		return 0, err
	}
	return g.CPUTime()
}

// savedFile holds a pod's savedLimits. It is a file of the sandbox, and ends with the pod's cgroups.
const savedFile = "saved-limits.json"

// savedLimits are the limits that the kubelet had set, while the agent has changed them.
type savedLimits struct {
	Pod        cgroup.Limits            `json:"pod"`
	Containers map[string]cgroup.Limits `json:"containers"` // by cgroup
	Lifted     bool                     `json:"lifted"`     // otherwise the pod is only throttled
}

// changeLimits saves a pod's limits, unless they are saved already, and calls change.
func (d *Driver) changeLimits(uid string, lift bool, change func(cgroup.Group, savedLimits) error) error {
	d.limits.Lock()
	defer d.limits.Unlock()
	l, err := d.present(uid)
	if err != nil {
		return err
	}
	pod, err := l.podGroup()
	if err != nil {
		return err
	}
	file := l.sandbox.RunFile(savedFile)
	saved, err := shim.ReadJSON[savedLimits](file)
	first := shim.Missing(err)
	if first {
		var live []shim.Container
		live, err = l.live()
		saved = savedLimits{Pod: pod.Limits(), Containers: map[string]cgroup.Limits{}}
		for _, c := range live {
			limits := cgroup.At(c.Cgroup).Limits()
			limits.Memory = ""
			saved.Containers[c.Cgroup] = limits
		}
	}
	if err == nil && (first || lift && !saved.Lifted) {
		saved.Lifted = lift
		err = shim.ReplaceJSON(file, saved)
	}
	if err != nil {
		return err
	}
	return change(pod, saved)
}

// Throttle implements [driver.CPU].
func (d *Driver) Throttle(uid string, cores float64) error {
	return d.changeLimits(uid, false, func(pod cgroup.Group, saved savedLimits) error {
		quota, children := max(int64(cores*cgroup.Period), cgroup.MinQuota), map[cgroup.Group]int64{}
		if saved.Lifted {
			return pod.Throttle(quota, nil)
		}
		if own := saved.Pod.CPUQuota(); own != cgroup.NoQuota {
			quota = min(quota, own)
		}
		for dir, limits := range saved.Containers {
			children[cgroup.At(dir)] = limits.CPUQuota()
		}
		return pod.Throttle(quota, children)
	})
}

// LiftLimits implements [driver.CPU].
func (d *Driver) LiftLimits(uid string) error {
	return d.changeLimits(uid, true, func(pod cgroup.Group, saved savedLimits) error {
		err := pod.LiftCPU()
		for dir := range saved.Containers {
			err = errors.Join(err, cgroup.At(dir).LiftCPU())
		}
		return err
	})
}

// Unthrottle implements [driver.CPU].
func (d *Driver) Unthrottle(uid string) error {
	l, err := d.present(uid)
	if err != nil {
		return ignoreNotFound(err)
	}
	return d.restoreLimits(l, false)
}

// restoreLimits ends a throttle, and brings back the saved limits. Lifted ones stay lifted unless all is set.
func (d *Driver) restoreLimits(l local, all bool) error {
	d.limits.Lock()
	defer d.limits.Unlock()
	pod, err := l.podGroup()
	if err != nil {
		return nil //nolint:nilerr // it has no limits either
	}
	file := l.sandbox.RunFile(savedFile)
	saved, err := shim.ReadJSON[savedLimits](file)
	if shim.Missing(err) {
		return nil
	}
	if err == nil {
		err = pod.SetQuota(cgroup.NoQuota) // first, because cgroup v1 refuses a child whose quota exceeds its parent's
	}
	if err != nil || saved.Lifted && !all {
		return err
	}
	for dir, limits := range saved.Containers {
		err = errors.Join(err, cgroup.At(dir).SetLimits(limits))
	}
	if err := errors.Join(err, pod.SetLimits(saved.Pod)); err != nil {
		return err
	}
	return os.Remove(file)
}

// ApplyLimits implements [driver.CPU].
func (d *Driver) ApplyLimits(ctx context.Context, uid string) error {
	var l local
	err := d.change(uid, func(c *local) error {
		c.Ran = c.Ran || c.Phase == shim.Arriving && c.restored() // on a target, this is the first call after the pod has resumed
		l = *c
		return nil
	})
	if err != nil {
		return err
	}
	return d.applyLimits(ctx, l)
}

func (d *Driver) applyLimits(ctx context.Context, l local) error {
	err := d.restoreLimits(l, true)
	for _, c := range l.lasting() {
		if failed := limitRestored(ctx, c); failed != nil {
			err = errors.Join(err, fmt.Errorf("container %s: %w", c.Name, failed))
		}
	}
	return err
}

// limitRestored applies the resources that a container was restored without.
func limitRestored(ctx context.Context, c shim.Container) error {
	for _, name := range []string{shim.LimitsFile, shim.UpdateFile} {
		file := c.RunFile(name)
		if _, err := os.Stat(file); err != nil {
			continue
		}
		if _, alive := c.State(); !alive {
			return nil
		}
		cmd := exec.CommandContext(ctx, shim.RuncLink, append(slices.Clone(c.Options), "update", "--resources", file, c.ID)...)
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("runc update: %w: %s", err, bytes.TrimSpace(out))
		}
		if err := os.RemoveAll(file); err != nil {
			return err
		}
	}
	return nil
}
