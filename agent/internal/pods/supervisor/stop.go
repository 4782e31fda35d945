package supervisor

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
)

// Stop ends a pod's processes and keeps everything else. The stop is committed first, so the pod stays stopped after a reboot.
func (su *Supervisor) Stop(ctx context.Context, p state.Pod, grace time.Duration) error {
	what := "stopping pod " + p.Name
	p, err := su.Owner.LockOwned(what, p)
	if err != nil {
		return err
	}
	defer su.Owner.Unlock(p.UID)
	if grace != 0 {
		if err := su.Sleep.WakeToStop(ctx, p); err != nil {
			return err
		}
	} else if p.Deleting && su.Sleep.Has(p.UID) { // its removal waits for the memory to wake it
		return su.Sleep.Discard(ctx, p)
	}
	if err := su.Proposer.Commit(ctx, what, state.StopPod{Name: p.Name, UID: p.UID, Stopped: true}); err != nil {
		return err
	}
	if err := su.Sleep.Discard(context.WithoutCancel(ctx), p); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	su.releaseOutput(p)
	// The stop is committed, so it continues even if the caller gives up.
	if err := su.Runtime.Stop(context.WithoutCancel(ctx), p.UID, grace); err != nil && !errors.Is(err, pod.ErrNotFound) {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}

// releaseOutput stops holding the output of a pod with output commit. The pod's end is committed, so no standby that lacks this
// output will be resumed.
func (su *Supervisor) releaseOutput(p state.Pod) {
	if !p.CommitsOutput() {
		return
	}
	if err := su.Router.Unwithhold(p.UID); err != nil && !errors.Is(err, route.ErrNoPod) {
		su.Log.Warn("could not release the last output of a stopping pod", "pod", p.Name, "err", err)
	}
}

// StartStopped starts a stopped pod again, and waits for its init containers. It does nothing if the pod is not stopped.
func (su *Supervisor) StartStopped(ctx context.Context, p state.Pod, startLost func(context.Context, state.Pod) (bool, error)) error {
	what := "starting pod " + p.Name
	p, err := su.Owner.LockOwned(what, p)
	if err != nil {
		return err
	}
	if !p.Stopped {
		su.Owner.Unlock(p.UID)
		return nil
	}
	defer su.reserveStart(p.UID)()
	err = su.startStopped(ctx, what, p, startLost)
	su.Owner.Unlock(p.UID)
	if err != nil {
		return err
	}
	return su.awaitStart(ctx, what, p)
}

// startStopped commits the start of a locked pod, and starts its first containers.
func (su *Supervisor) startStopped(ctx context.Context, what string, p state.Pod, startLost func(context.Context, state.Pod) (bool, error)) error {
	if err := su.checkVolumes(p.UID, p.Needs.Volumes); err != nil {
		return api.Errorf(api.FailedPrecondition, what, "%w", err).WithCure("try again when that pod runs")
	}
	var err error
	if su.MemoryLost(ctx, p.UID) { // recovery has yet to see that, and would take it for a loss of the new run
		err = su.Teardown.Pagers.End(ctx, p.UID)
	}
	if err := errors.Join(err, su.Sleep.Discard(ctx, p), su.Teardown.ClearFailure(p.UID)); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	if err := su.Proposer.Commit(ctx, what, state.StopPod{Name: p.Name, UID: p.UID}); err != nil {
		return err
	}
	if _, ours := su.Owner.Owns(p); !ours { // a cold move was committed just before, so its target starts the pod
		return nil
	}
	p.Stopped = false
	if lost, err := startLost(ctx, p); lost || err != nil {
		return err
	}
	if err := su.Restart(ctx, p); err != nil {
		return err
	}
	return su.allowExcess(ctx, p)
}

// EnsureStopped ends the processes that a stopped pod still has, because an earlier agent was interrupted while stopping it.
func (su *Supervisor) EnsureStopped(ctx context.Context, p state.Pod) error {
	status, err := su.Runtime.Status(p.UID)
	if errors.Is(err, pod.ErrNotFound) || err == nil && len(status.Live()) == 0 {
		return nil
	}
	su.releaseOutput(p)
	return su.Runtime.Stop(ctx, p.UID, -1)
}

// Idle reports whether a pod is stopped or has exited for good, and returns the history of its containers.
func (su *Supervisor) Idle(p state.Pod) (h driver.History, idle bool, err error) {
	if startsOver, err := su.Owner.AwaitsStart(p); startsOver || err != nil { // the local copy belongs to an earlier incarnation
		return h, false, err
	}
	status, err := su.Runtime.Status(p.UID)
	if errors.Is(err, pod.ErrNotFound) || su.Sleep.Has(p.UID) {
		return h, false, nil
	}
	if err != nil {
		return h, false, err
	}
	m, err := pod.ParseManifest(p.Manifest)
	if err != nil {
		return h, false, err
	}
	for _, c := range status.Containers {
		h.Containers = append(h.Containers, driver.ContainerHistory(c.Record()))
	}
	finished, _ := Finished(m, status)
	return h, finished || p.Stopped && (status.Phase == pod.Exited || status.Phase == pod.Created), nil
}
