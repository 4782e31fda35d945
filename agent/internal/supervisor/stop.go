package supervisor

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
)

// Stop ends a pod's processes and keeps everything else. That it shall stand still is agreed first: it stays so after a reboot.
func (su *Supervisor) Stop(ctx context.Context, s state.Pod, grace time.Duration) error {
	what := "stopping pod " + s.Name
	s, err := su.Owner.LockOwned(what, s)
	if err != nil {
		return err
	}
	defer su.Owner.Unlock(s.UID)
	if err := su.Proposer.Commit(ctx, what, state.StopPod{Name: s.Name, UID: s.UID, Stopped: true}); err != nil {
		return err
	}
	su.releaseOutput(s)
	// It is agreed: that nobody waits any more changes nothing.
	if err := su.Runtime.Stop(context.WithoutCancel(ctx), s.UID, grace); err != nil && !errors.Is(err, pod.ErrNotFound) {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}

// releaseOutput lets a pod say its last words: it is agreed that it ends, so nobody will go on from a copy that doesn't know them.
func (su *Supervisor) releaseOutput(s state.Pod) {
	if !s.CommitsOutput() {
		return
	}
	if err := su.Router.Unwithhold(s.UID); err != nil && !errors.Is(err, route.ErrNoPod) {
		su.Log.Warn("what a pod says at its end is lost", "pod", s.Name, "err", err)
	}
}

// StartStopped starts a stopped pod from its beginning. One that isn't stopped is left alone.
func (su *Supervisor) StartStopped(ctx context.Context, s state.Pod, startOver func(context.Context, state.Pod) error) error {
	what := "starting pod " + s.Name
	s, err := su.Owner.LockOwned(what, s)
	if err != nil {
		return err
	}
	defer su.Owner.Unlock(s.UID)
	if !s.Stopped {
		return nil
	}
	if err := su.Teardown.ClearFailure(s.UID); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	if err := su.Proposer.Commit(ctx, what, state.StopPod{Name: s.Name, UID: s.UID}); err != nil {
		return err
	}
	s.Stopped = false
	switch anew, err := su.Owner.AwaitsStart(s); {
	case err != nil:
		return fmt.Errorf("%s: %w", what, err)
	case anew: // its node was lost while it was stopped
		return startOver(ctx, s)
	}
	return su.Restart(ctx, s)
}

// EnsureStopped ends what still runs of a stopped pod: an agent before this one was interrupted.
func (su *Supervisor) EnsureStopped(ctx context.Context, s state.Pod) error {
	status, err := su.Runtime.Status(s.UID)
	if errors.Is(err, pod.ErrNotFound) || err == nil && len(status.Live()) == 0 {
		return nil
	}
	su.releaseOutput(s)
	return su.Runtime.Stop(ctx, s.UID, -1)
}
