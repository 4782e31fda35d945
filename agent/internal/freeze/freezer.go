package freeze

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/process"
	"github.com/drover-mesh/drover/agent/pager/memory"
	"github.com/drover-mesh/drover/state"
)

// podDriver is what this package needs of the pod driver.
type podDriver interface {
	driver.Inspector
	driver.Freezer
	driver.CPU
	driver.Priority
}

// Freezer freezes, pauses and throttles the pods of this node.
type Freezer struct {
	Driver podDriver
	Log    *slog.Logger
}

// maxPause is how long a pod may stand still for a disk: clients shall not notice.
const maxPause = 50 * time.Millisecond

// Pause has a pod stand still for a moment, if it can soon. A process does once it has left the kernel: what it was reading from a disk into its
// memory, or writing to a file, is over then. Should the agent die meanwhile, the end of the move lets the pod go on.
// lift, unless it is nil, takes a throttle off meanwhile.
func (f *Freezer) Pause(ctx context.Context, uid string, lift func() (again func())) (still bool, err error) {
	again := func() {}
	if lift != nil && f.Driver.BeginFreeze(uid) == nil { // or else it would make up for its throttle meanwhile
		again = lift()
	}
	soon, cancel := context.WithTimeout(ctx, maxPause)
	defer cancel()
	late := f.Driver.Freeze(soon, uid)
	again()
	return late == nil, f.Driver.Thaw(ctx, uid)
}

const (
	// vforkTries bounds how often a pod is let run for vforkTime, which is enough for a child to come to its exec.
	vforkTries = 100
	vforkTime  = time.Millisecond
)

// freezeBetweenVforks freezes a pod at a moment at which none of its processes waits for the child of a vfork, as shells and posix_spawn do
// whenever they start a program. CRIU would stop the child, and wait for the parent until its time is up. If no such moment is found, the pod
// is frozen all the same, and the dump fails.
func (f *Freezer) freezeBetweenVforks(ctx context.Context, p state.Pod) error {
	for range vforkTries {
		if err := f.Driver.Freeze(ctx, p.UID); err != nil {
			return err
		}
		waits := false
		err := process.Each(f.Driver, p, func(_ string, pid int) error {
			waits = waits || memory.Vforked(pid)
			return nil
		})
		if err != nil || !waits {
			return err
		}
		if err := f.Driver.Thaw(ctx, p.UID); err != nil {
			return err
		}
		select {
		case <-time.After(vforkTime):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return f.Driver.Freeze(ctx, p.UID)
}

// SuspendPriority keeps pods from going before a dump for the sake of another move, until done is called.
func (f *Freezer) SuspendPriority() (done func()) {
	end, err := f.Driver.SuspendPriority()
	return func() {
		if err := errors.Join(err, end()); err != nil {
			f.Log.Warn("letting a dump go before pods", "err", err)
		}
	}
}

// limitsTimeout bounds how long the end of a move waits for the limits of its pod to be set.
const limitsTimeout = 3 * time.Second

// ApplyLimits gives a pod its limits after a move, for which it had none. Whoever keeps pods running tries again.
func (f *Freezer) ApplyLimits(ctx context.Context, p state.Pod) {
	ctx, cancel := context.WithTimeout(ctx, limitsTimeout)
	defer cancel()
	if err := f.Driver.ApplyLimits(ctx, p.UID); err != nil {
		f.Log.Warn("a pod has no limits yet", "pod", p.Name, "err", err)
	}
}

// Freeze implements [migrate.Source]. What bounds the pod's processor time ends in the middle of it. A pod that is throttled for its writes would
// before write what it has been kept from; and one that has used up its time would not come to stand still until it gets more, a tenth of a second later.
func (f *Freezer) Freeze(ctx context.Context, p state.Pod) error {
	if err := f.Driver.BeginFreeze(p.UID); err != nil {
		return err
	}
	if err := f.Driver.LiftLimits(p.UID); err != nil { // it only takes longer
		f.Log.Warn("a pod is dumped under its limits", "pod", p.Name, "err", err)
	}
	return f.freezeBetweenVforks(ctx, p)
}
