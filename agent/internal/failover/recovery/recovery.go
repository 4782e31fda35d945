package recovery

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/custody/teardown"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/failover/checkpointer"
	"github.com/drover-mesh/drover/agent/internal/failover/resume"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/internal/transfer/images"
	"github.com/drover-mesh/drover/agent/internal/transfer/paging"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

const (
	// reconcileInterval is how often all pods are checked, even if nothing is known to have changed.
	reconcileInterval = 10 * time.Second
	// pollInterval is how soon a failed attempt is repeated.
	pollInterval = time.Second
)

// podDriver is what this package needs of the pod driver.
type podDriver interface {
	driver.Inventory
	driver.Freezer
	KillFenced(uid string) error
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
	Started      time.Time // when this agent started
	Teardown     *teardown.Teardown
	Supervisor   driver.Supervisor
	Events       *events.Log
	Log          *slog.Logger

	mu         sync.Mutex
	lastErrors map[string]string // why pods could not be recovered yet, by UID

	retrying sync.Mutex // held while a failed restore is repeated
}

// Run reconciles the pods periodically until ctx ends. Once is not enough: a recovered move may finish later, or a pod may have
// been deleted while this node was disconnected. arriving reports whether a pod has an incoming move. joined is closed when the
// node has reached the mesh.
func (rc *Recovery) Run(ctx context.Context, joined <-chan struct{}, arriving func(uid string) bool) {
	var workers sync.WaitGroup
	defer workers.Wait()
	first := true
	task.Loop{Wake: task.On(joined), Every: reconcileInterval}.Run(ctx, func(ctx context.Context) error {
		for _, pod := range rc.reconcile(ctx, &workers, arriving) {
			if first { // the supervisor was faster, and the previous agent may have left the pod frozen
				workers.Go(func() {
					for locked := true; locked && task.Sleep(ctx, pollInterval); {
						locked = rc.begin(ctx, &workers, pod, arriving)
					}
				})
			}
		}
		first = false
		return nil
	})
}

// reconcile restarts the pods that a reboot ended, and continues the removals that an earlier agent started. It leaves running
// pods alone: they are not affected by an agent restart.
func (rc *Recovery) reconcile(ctx context.Context, workers *sync.WaitGroup, arriving func(uid string) bool) (locked []state.Pod) {
	v := rc.State.View()
	for _, pod := range v.PodsAt(rc.Node.Name) {
		if rc.begin(ctx, workers, pod, arriving) {
			locked = append(locked, pod)
		}
	}
	rc.mu.Lock()
	defer rc.mu.Unlock()
	maps.DeleteFunc(rc.lastErrors, func(uid, _ string) bool { pod, _ := v.PodByUID(uid); return pod.Node != rc.Node.Name })
	return locked
}

// begin locks and reconciles a pod, if this node owns it and it is not locked already. Each pod has its own goroutine, so that
// none waits for another's image, Secret or lease.
func (rc *Recovery) begin(ctx context.Context, workers *sync.WaitGroup, pod state.Pod, arriving func(uid string) bool) (wasLocked bool) {
	if _, ours := rc.Owner.Owns(pod); !ours || !rc.Owner.TryLockFor(ownership.Maintenance, pod.UID) {
		return ours
	}
	workers.Go(func() {
		defer rc.Owner.Unlock(pod.UID)
		now, ok := rc.Owner.Owns(pod) // it may have moved before it was locked
		if !ok || arriving(pod.UID) {
			return
		}
		if ownership.StartsOver(now) { // this may fail and repeat, so let user requests wait for the lock
			rc.Owner.SetPurpose(ownership.Checkpointing, pod.UID)
		}
		if err := rc.reconcilePod(ctx, now); rc.recordError(pod.UID, err) && ctx.Err() == nil {
			rc.Log.Error("recovering a pod", "pod", pod.Name, "err", err)
		}
	})
	return false
}

// reconcilePod brings a locked pod to the state that the mesh wants.
func (rc *Recovery) reconcilePod(ctx context.Context, pod state.Pod) error {
	if err := rc.Checkpointer.ResumeInterrupted(ctx, pod); err != nil {
		return err
	}
	if pod.Deleting {
		if ownership.Applied(rc.State.View(), pod) { // the supervisor gives it its grace period
			return nil
		}
		return rc.Teardown.Delete(ctx, pod)
	}
	if pod.Stopped {
		return rc.Supervisor.EnsureStopped(ctx, pod)
	}
	switch startOver, err := rc.Owner.AwaitsStart(pod); {
	case err != nil:
		return err
	case startOver:
		return rc.StartOver(ctx, pod)
	}
	if rc.Teardown.Failure(pod.UID) != "" {
		if pod.NeedsLease() {
			return rc.reportLoss(ctx, pod, false)
		}
		return nil // it stays failed until a user starts it
	}
	switch interrupted, err := rc.Supervisor.Interrupted(pod); {
	case errors.Is(err, driver.ErrNotFound):
		return rc.startMissing(ctx, pod)
	case err != nil || !interrupted:
		return err
	}
	return rc.afterReboot(ctx, pod)
}

// startMissing handles a pod that this node owns but has no copy of.
func (rc *Recovery) startMissing(ctx context.Context, pod state.Pod) error {
	// A pod that moved here or has a standby had state. That is lost now, and starting it from its image would hide the loss.
	if pod.Epoch > 1 || ownership.HasStandby(pod) {
		return rc.reportLoss(ctx, pod, false)
	}
	if ours, err := rc.Owner.StillOwns(ctx, pod); err != nil || !ours {
		return err
	}
	return rc.Supervisor.Start(ctx, pod)
}
