package freeze

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/driver/process"
	"github.com/drover-mesh/drover/agent/pager/memory"
	"github.com/drover-mesh/drover/state"
)

// Freezer freezes, pauses and throttles the pods of this node.
type Freezer struct {
	Driver podDriver
	Log    *slog.Logger
}

// podDriver is what this package needs of the pod driver.
type podDriver interface {
	driver.Inspector
	driver.Freezer
	driver.CPU
	driver.Priority
}

// Freeze freezes a pod for its dump. It lifts the CPU limits after the freeze has begun. If they were lifted earlier, a
// throttled pod would catch up on its writes. If they stayed, a pod that has used up its quota would not freeze until the next
// period, 100 ms later.
func (f *Freezer) Freeze(ctx context.Context, p state.Pod) error {
	if err := f.Driver.BeginFreeze(p.UID); err != nil {
		return err
	}
	if err := f.Driver.LiftLimits(p.UID); err != nil { // not fatal: the freeze only takes longer
		f.Log.Warn("could not lift a pod's resource limits; the dump may be slower", "pod", p.Name, "err", err)
	}
	return f.freezeBetweenVforks(ctx, p)
}

const (
	// A pod is thawed at most vforkTries times for vforkTime, which is long enough for a child to reach its exec.
	vforkTries = 100
	vforkTime  = time.Millisecond
)

// freezeBetweenVforks freezes a pod at a moment when no process is waiting for a vfork child, as shells and posix_spawn do when
// they start a program. CRIU would stop the child and then time out waiting for the parent. If there is no such moment, the pod
// is frozen anyway and the dump fails.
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

// maxPause limits a pause for pending disk I/O, so that clients don't notice it.
const maxPause = 50 * time.Millisecond

// Pause freezes a pod briefly and thaws it again. paused reports whether it froze within maxPause. A process freezes only after
// it has left the kernel, so its pending disk reads and file writes are then complete. If the agent dies meanwhile, the cleanup
// of the move thaws the pod. lift, if not nil, removes a throttle during the pause.
func (f *Freezer) Pause(ctx context.Context, uid string, lift func() (restore func())) (paused bool, err error) {
	restore := func() {}
	if lift != nil && f.Driver.BeginFreeze(uid) == nil { // start freezing first, or the pod would use the lifted throttle to catch up
		restore = lift()
	}
	limited, cancel := context.WithTimeout(ctx, maxPause)
	defer cancel()
	freezeErr := f.Driver.Freeze(limited, uid)
	restore()
	return freezeErr == nil, f.Driver.Thaw(ctx, uid)
}

// SuspendPriority suspends the CPU priority that other moves have given to pods, so that it does not slow a dump. Calling done
// restores it.
func (f *Freezer) SuspendPriority() (done func()) {
	end, err := f.Driver.SuspendPriority()
	return func() {
		if err := errors.Join(err, end()); err != nil {
			f.Log.Warn("could not reset pod CPU priority; the dump may be slower", "err", err)
		}
	}
}

// limitsTimeout bounds how long the end of a move waits for the limits of its pod to be set.
const limitsTimeout = 3 * time.Second

// ApplyLimits restores a pod's resource limits, which are lifted during a move. After a failure the supervisor tries again.
func (f *Freezer) ApplyLimits(ctx context.Context, p state.Pod) {
	ctx, cancel := context.WithTimeout(ctx, limitsTimeout)
	defer cancel()
	if err := f.Driver.ApplyLimits(ctx, p.UID); err != nil {
		f.Log.Warn("could not apply a pod's resource limits yet", "pod", p.Name, "err", err)
	}
}
