package recovery

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/internal/checkpointer"
	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/images"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/ownership"
	"github.com/drover-mesh/drover/agent/internal/paging"
	"github.com/drover-mesh/drover/agent/internal/resume"
	"github.com/drover-mesh/drover/agent/internal/task"
	"github.com/drover-mesh/drover/agent/internal/teardown"
	"github.com/drover-mesh/drover/state"
)

// podDriver is what this package needs of the pod driver.
type podDriver interface {
	driver.Inventory
	driver.Freezer
}

// Recovery brings the pods of this node back after a reboot, an agent restart or a failover.
type Recovery struct {
	Driver       podDriver
	Node         *node.Node
	State        cluster.State
	Checkpointer *checkpointer.Checkpointer
	Images       *images.Fetcher
	Owner        *ownership.Owner
	Pagers       *paging.Pagers
	Readiness    func() cluster.Readiness
	Resumer      *resume.Resumer
	Started      time.Time
	Teardown     *teardown.Teardown
	Supervisor   driver.Supervisor
	Log          *slog.Logger

	mu         sync.Mutex
	lastErrors map[string]string // why pods could not start over yet, by UID
}

// reconcile starts again what a reboot of the host ended, and goes on with removals that an earlier agent had begun. Pods
// that run were never touched by the agent's end, and are not by its start.
func (rc *Recovery) reconcile(ctx context.Context, arriving func(uid string) bool) error {
	var errs []error
	for _, s := range rc.State.View().Pods() {
		if err := rc.reconcileLocked(ctx, s, arriving); err != nil {
			errs = append(errs, fmt.Errorf("pod %s: %w", s.Name, err))
		}
	}
	return errors.Join(errs...)
}

// reconcileLocked recovers a pod if this node owns it and nobody else is at work on it.
func (rc *Recovery) reconcileLocked(ctx context.Context, s state.Pod, arriving func(uid string) bool) error {
	if _, ok := rc.Owner.Owns(s); !ok || !rc.Owner.TryLockFor(ownership.Maintenance, s.UID) {
		return nil
	}
	defer rc.Owner.Unlock(s.UID)
	// Starting one takes a while, in which the others may have moved: what was read before the claim is stale.
	now, ok := rc.Owner.Owns(s)
	if ok && ownership.StartsOver(now) { // it may fail, and is tried again: people want to get between
		rc.Owner.SetPurpose(ownership.Checkpointing, s.UID)
	}
	if !ok || arriving(s.UID) {
		return nil
	}
	return rc.reconcilePod(ctx, now)
}

// Run recovers again and again until ctx ends: a pod may be on its way from a move that is settled later, or
// be removed by another node while this one was off the mesh.
func (rc *Recovery) Run(ctx context.Context, arriving func(uid string) bool) {
	said := ""
	for {
		err := rc.reconcile(ctx, arriving)
		if now := fmt.Sprint(err); now != said && ctx.Err() == nil {
			said = now
			if err != nil {
				rc.Log.Error("recovering pods", "err", err)
			}
		}
		if !task.Sleep(ctx, reconcileInterval) {
			return
		}
	}
}

func (rc *Recovery) reconcilePod(ctx context.Context, s state.Pod) error {
	if err := rc.Checkpointer.ResumeInterrupted(ctx, s); err != nil {
		return err
	}
	if s.Deleting {
		return rc.Teardown.Delete(ctx, s)
	}
	if s.Stopped {
		return rc.Supervisor.EnsureStopped(ctx, s)
	}
	switch anew, err := rc.Owner.AwaitsStart(s); {
	case err != nil:
		return err
	case anew:
		return rc.StartOver(ctx, s)
	}
	if rc.Teardown.Failure(s.UID) != "" {
		if s.NeedsLease() {
			return rc.reportLoss(ctx, s)
		}
		return nil // until somebody starts it
	}
	switch interrupted, err := rc.Supervisor.Interrupted(s); {
	case errors.Is(err, driver.ErrNotFound):
		return rc.startMissing(ctx, s)
	case err != nil || !interrupted:
		return err
	}
	if elsewhere, err := rc.failsOverToStandby(s); err != nil {
		return err
	} else if elsewhere {
		return rc.reportLoss(ctx, s)
	}
	return rc.Supervisor.Restart(ctx, s)
}

// startMissing handles a pod of this node of which nothing is here.
func (rc *Recovery) startMissing(ctx context.Context, s state.Pod) error {
	// A pod that moved here had state. That is lost now, and starting the pod from its image would hide the loss.
	if s.Epoch > 1 {
		return rc.reportLoss(ctx, s)
	}
	if ours, err := rc.Owner.StillOwns(ctx, s); err != nil || !ours {
		return err
	}
	return rc.Supervisor.Start(ctx, s)
}

const (
	// reconcileInterval is how often all pods are checked, even if nothing is known to have changed.
	reconcileInterval = 10 * time.Second
	// pollInterval is how soon a failed attempt is repeated.
	pollInterval = time.Second
)
