package recovery

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/podconfig/staleness"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// StartLost starts a locked pod that has no current copy here, for a user. It returns false if the pod has one, or has only its
// image to start from.
func (rc *Recovery) StartLost(ctx context.Context, pod state.Pod) (bool, error) {
	switch startsOver, err := rc.Owner.AwaitsStart(pod); {
	case err != nil:
		return false, err
	case startsOver:
		return true, rc.StartOver(ctx, pod)
	}
	if _, err := rc.Driver.Info(pod.UID); errors.Is(err, driver.ErrNotFound) && pod.Failover == state.FailoverStandby && ownership.HasStandby(pod) {
		if err := rc.reportLoss(ctx, pod, false); err != nil { // an empty pod would overwrite the standby
			return true, err
		}
		return true, rc.State.Sync(ctx)
	}
	return false, nil
}

// StartOver starts a new incarnation of a pod from its origin, a checkpoint or its image. Any earlier copy is removed first.
func (rc *Recovery) StartOver(ctx context.Context, pod state.Pod) error {
	if pod.Origin.Checkpoint != "" {
		if rc.lastError(pod.UID) != "" { // restores may fail only because they don't fit into the page store together
			rc.retrying.Lock()
			defer rc.retrying.Unlock()
		}
		return rc.Resumer.Resume(ctx, pod)
	}
	begun := time.Now()
	if err := rc.Teardown.RemovePod(ctx, pod, false); err != nil {
		return fmt.Errorf("removing an earlier copy: %w", err)
	}
	if err := rc.Images.EnsureLayers(ctx, pod); err != nil {
		return err
	}
	if err := rc.Supervisor.Start(ctx, pod); err != nil {
		return err
	}
	rc.Log.Warn("restarted a lost pod here from its image", "pod", pod.Name, "from", pod.Origin.From, "epoch", pod.Epoch,
		"lost", pod.Origin.Lost, "ms", time.Since(begun).Milliseconds())
	return nil
}

// reportLoss handles a pod that has lost its state on this node. With a failover policy, it asks the mesh to start the pod
// over. Without one it returns an error, because a fresh start would hide the loss. rebooted says that afterReboot has chosen its standby.
func (rc *Recovery) reportLoss(ctx context.Context, pod state.Pod, rebooted bool) error {
	lost := "its state is not on this host any more"
	if why := rc.Teardown.Failure(pod.UID); why != "" {
		lost = why
	} else if rebooted {
		lost = "a reboot of " + rc.Node.Name + " has ended it"
	}
	if !pod.NeedsLease() {
		return errors.New(lost)
	}
	r, err := rc.State.Propose(ctx, state.StartOver{
		UID: pod.UID, Node: rc.Node.Name, Epoch: pod.Epoch, At: time.Now(), Reason: lost,
		SameFiles: rebooted && !staleness.AlwaysResumes(pod) && rc.State.View().FeatureLevel() >= state.LevelCopies,
	})
	switch {
	case err != nil:
		return fmt.Errorf("%s: reporting it to the mesh: %w", lost, err)
	case !r.OK:
		return fmt.Errorf("%s: %s", lost, r.Reason)
	}
	if r.Pod.Node != rc.Node.Name { // it resumes from its standby on another node
		return nil
	}
	return rc.StartOver(ctx, *r.Pod)
}

// RunStartOver starts the pods that fail over to this node as soon as it sees them, until ctx ends. A start that fails, or
// waits for a move to be cleaned up, is retried every second.
func (rc *Recovery) RunStartOver(ctx context.Context, arriving func(uid string) bool) {
	var workers sync.WaitGroup
	defer workers.Wait()
	task.Loop{Wake: task.On(rc.State.Watch(ctx))}.RunTimed(ctx, func(ctx context.Context) (again time.Duration, _ error) {
		for _, pod := range rc.State.View().PodsAt(rc.Node.Name) {
			if _, ours := rc.Owner.Owns(pod); !ours || !ownership.StartsOver(pod) {
				continue
			}
			if waiting, _ := rc.Owner.AwaitsStart(pod); waiting {
				again = pollInterval
			}
			rc.begin(ctx, &workers, pod, arriving)
		}
		return again, nil
	})
}

// recordError records the result of a pod's last start attempt, and reports whether it is a new error.
func (rc *Recovery) recordError(uid string, err error) bool {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	before := rc.lastErrors[uid]
	if err == nil {
		delete(rc.lastErrors, uid)
		return false
	}
	if rc.lastErrors == nil {
		rc.lastErrors = map[string]string{}
	}
	rc.lastErrors[uid] = err.Error()
	return before != err.Error()
}

func (rc *Recovery) lastError(uid string) string {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	return rc.lastErrors[uid]
}

// Pending describes why a pod is waiting to start over here. ok is false if it is not waiting.
func (rc *Recovery) Pending(pod state.Pod) (why string, ok bool) {
	if waiting, err := rc.Owner.AwaitsStart(pod); err != nil || !waiting {
		return "", false
	}
	why = "it is restarting here, because " + pod.Origin.From + " was lost"
	if pod.Origin.Checkpoint != "" {
		why = "it is being restored from checkpoint " + pod.Origin.Checkpoint
	}
	if lastErr := rc.lastError(pod.UID); lastErr != "" {
		why += "; last error: " + lastErr
	}
	return why, true
}
