// Package host is the driver for pods that the agent runs itself, with runc and conmon.
package host

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// Driver implements [driver.Driver] with package pod for containers and package volumes for root file systems.
type Driver struct {
	log     *slog.Logger
	node    *node.Node
	runtime *pod.Runtime
	layers  *volumes.Store
}

var _ driver.Driver = (*Driver)(nil)

// New returns the driver for the pods of a runtime.
func New(n *node.Node, runtime *pod.Runtime, layers *volumes.Store, log *slog.Logger) *Driver {
	return &Driver{log: log, node: n, runtime: runtime, layers: layers}
}

// notFoundError makes the runtime's "not found" error match the contract's. It keeps the text, which may say why.
type notFoundError struct{ error }

func (notFoundError) Is(target error) bool { return target == driver.ErrNotFound }

func translate(err error) error {
	if errors.Is(err, pod.ErrNotFound) {
		return notFoundError{err}
	}
	return err
}

func ignoreNotFound(err error) error {
	if errors.Is(err, pod.ErrNotFound) {
		return nil
	}
	return err
}

// Create mounts a pod's root file systems and writes its bundles. Nothing runs yet. It puts no borrowed volume on an image.
func (d *Driver) Create(ctx context.Context, p state.Pod, netns string) error {
	if err := d.makeImages(ctx, p); err != nil {
		return err
	}
	borrowed := p.Borrowed
	p.Borrowed = nil // after a reboot, this pod may be the first to mount them
	spec, err := d.spec(ctx, p, netns, d.layers.Mount)
	if err != nil {
		return err
	}
	spec.InUse = borrowed
	return d.runtime.Create(ctx, spec)
}

// BeginFreeze implements [driver.Freezer].
func (d *Driver) BeginFreeze(uid string) error { return translate(d.runtime.BeginFreeze(uid)) }

// Freeze implements [driver.Freezer].
func (d *Driver) Freeze(ctx context.Context, uid string) error {
	return translate(d.runtime.Freeze(ctx, uid))
}

// Thaw implements [driver.Freezer].
func (d *Driver) Thaw(ctx context.Context, uid string) error {
	return translate(d.runtime.Thaw(ctx, uid))
}

// PodCgroup implements [driver.PodFreezer].
func (d *Driver) PodCgroup(ctx context.Context, uid string) (driver.Cgroup, error) {
	return d.runtime.Whole(ctx, uid)
}

// PodFrozen implements [driver.PodFreezer].
func (d *Driver) PodFrozen(uid string) (bool, error) { return d.runtime.WholeFrozen(uid) }

// KillFenced implements [driver.PodFreezer].
func (d *Driver) KillFenced(uid string) error { return d.runtime.KillFenced(uid) }

// CPUTime implements [driver.CPU].
func (d *Driver) CPUTime(uid string) (time.Duration, error) { return d.runtime.CPUTime(uid) }

// Throttle implements [driver.CPU].
func (d *Driver) Throttle(uid string, cores float64) error { return d.runtime.Throttle(uid, cores) }

// Unthrottle implements [driver.CPU].
func (d *Driver) Unthrottle(uid string) error { return d.runtime.Unthrottle(uid) }

// LiftLimits implements [driver.CPU].
func (d *Driver) LiftLimits(uid string) error { return d.runtime.Hurry(uid) }

// ApplyLimits implements [driver.CPU].
func (d *Driver) ApplyLimits(ctx context.Context, uid string) error {
	return d.runtime.Settle(ctx, uid)
}

// Prioritize implements [driver.Priority].
func (d *Driver) Prioritize(job string) error { return d.runtime.Precede(job) }

// Deprioritize implements [driver.Priority].
func (d *Driver) Deprioritize(job string) error { return d.runtime.Cede(job) }

// SuspendPriority implements [driver.Priority].
func (d *Driver) SuspendPriority() (resume func() error, err error) { return d.runtime.Overtake() }

// Kill implements [driver.Remover].
func (d *Driver) Kill(ctx context.Context, uid string) error {
	return ignoreNotFound(d.runtime.Kill(ctx, uid))
}

// Remove implements [driver.Remover].
func (d *Driver) Remove(ctx context.Context, uid string) error {
	return ignoreNotFound(d.runtime.Remove(ctx, uid))
}
