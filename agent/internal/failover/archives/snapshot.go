package archives

import (
	"cmp"
	"context"
	"errors"
	"math"
	"os"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/internal/transfer/filesync"
	"github.com/drover-mesh/drover/state"
)

const (
	// Rounds end when one is shorter than shortRound, or no longer shrinks, or after maxRounds.
	shortRound = 250 * time.Millisecond
	maxRounds  = 4
	// maxPause ends an export whose pods write faster than it copies.
	maxPause = 10 * time.Second

	stopFirst = "stop the pods that write it, after which the export needs no copy"
)

// snapshot makes draft equal to the volume at one moment. It copies while the writers run, and then the rest while they are frozen.
func (x *export) snapshot(ctx context.Context, dir, draft string) (err error) {
	bytes, _, err := disk.Usage(dir)
	if err := cmp.Or(err, x.checkSpace(ctx, x.what, stopFirst, bytes)); err != nil {
		return err
	}
	mirror, err := x.Files.NewMirror(x.writers[0], dir, draft)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, mirror.Close()) }()
	for round, before := 0, time.Duration(math.MaxInt64); round < maxRounds; round++ {
		// No lock is held during a round: it would hold up moves, and the standbys that a pod's output may wait for.
		if err := x.holding(ctx, x.writers[:1], func() error { return mirror.Flush(ctx) }); err != nil {
			return err
		}
		began := time.Now()
		if err := mirror.Round(ctx, func() error { return x.checkSpace(ctx, x.what, stopFirst, 0) }); err != nil {
			return err
		}
		took := time.Since(began)
		if took < shortRound || took > before/3*2 {
			break
		}
		before = took
	}
	x.Reach(ctx, "export.copied")
	err = x.holding(ctx, x.writers, func() error { return x.lastRound(ctx, mirror) })
	if len(x.result.Pods) > 0 {
		x.result.PausedMS = api.Milliseconds(time.Since(x.result.Taken))
	}
	return err
}

// lastRound freezes the writers and copies the rest. The caller thaws them.
func (x *export) lastRound(ctx context.Context, mirror *filesync.Mirror) error {
	limited, cancel := context.WithTimeout(ctx, maxPause)
	defer cancel()
	x.result.Taken = time.Now()
	for _, p := range x.writers {
		if err := x.Driver.Freeze(limited, p.UID); err != nil && !errors.Is(err, driver.ErrNotFound) {
			return err
		}
		if status, _ := x.Driver.Status(p.UID); status.Live { // one that sleeps has no process to pause
			x.result.Pods = append(x.result.Pods, p.Name)
		}
	}
	x.Reach(ctx, "export.frozen")
	err := mirror.Round(limited, func() error { return x.checkDisk(x.Node.StateDir, 0) }) // the disk limit may need a slow scan
	if err != nil && errors.Is(limited.Err(), context.DeadlineExceeded) {
		return api.Errorf(api.FailedPrecondition, x.what, "its last changes could not be copied in a pause of %s", maxPause).WithCure("try at a quieter time, or " + stopFirst)
	}
	return cmp.Or(err, x.check())
}

// holding locks pods, calls do, which may freeze them, and thaws them. It thaws only containers, so a fence stays in force.
func (x *export) holding(ctx context.Context, pods []state.Pod, do func() error) error {
	if len(pods) == 0 {
		return do()
	}
	p := pods[0]
	if !x.Owner.LockFor(ownership.Checkpointing, p.UID) {
		return x.busy("pod %s is being started, moved or removed", p.Name)
	}
	defer x.Owner.Unlock(p.UID)
	if now, ours := x.Owner.Owns(p); !ours || now.Epoch != p.Epoch {
		return x.busy("pod %s is moving, or %s can't tell whether it still owns it", p.Name, x.Node.Name)
	}
	if status, _ := x.Driver.Status(p.UID); status.Phase == driver.Frozen {
		return x.busy("pod %s is frozen", p.Name)
	}
	defer x.Probes.Pause(p.UID)()
	// While this directory exists, recovery thaws the pod as after an interrupted checkpoint.
	marker := x.Node.MoveDir(node.CaptureID(p.UID))
	if err := os.Mkdir(marker, 0o700); errors.Is(err, os.ErrExist) {
		return x.busy("pod %s is recovering from an interrupted checkpoint or export", p.Name)
	} else if err != nil {
		return err
	}
	err := x.holding(ctx, pods[1:], do)
	if thaw := x.Driver.Thaw(context.WithoutCancel(ctx), p.UID); thaw != nil && !errors.Is(thaw, driver.ErrNotFound) {
		return errors.Join(err, thaw)
	}
	return errors.Join(err, os.Remove(marker))
}
