package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/internal/ownership"
	"github.com/drover-mesh/drover/state"
)

// StartOver starts a pod from what its life begins from, and with nothing of an earlier one on this host.
func (rc *Recovery) StartOver(ctx context.Context, s state.Pod) error {
	if s.Origin.Checkpoint != "" {
		return rc.Resumer.Resume(ctx, s)
	}
	begun := time.Now()
	if err := rc.Teardown.RemovePod(ctx, s, false); err != nil {
		return fmt.Errorf("removing an earlier copy: %w", err)
	}
	if err := rc.Images.EnsureLayers(ctx, s); err != nil {
		return err
	}
	if err := rc.Supervisor.Start(ctx, s); err != nil {
		return err
	}
	rc.Log.Warn("a pod that was lost has begun anew here, from its image", "pod", s.Name, "from", s.Origin.From, "epoch", s.Epoch,
		"lost", s.Origin.Lost, "ms", time.Since(begun).Milliseconds())
	return nil
}

// standbyBootTimeout is how long the node of a standby may take longer than this one to come back from a loss of power.
const standbyBootTimeout = 2 * time.Minute

// failsOverToStandby says whether a pod that a reboot has ended goes on from its standby, which alone has its memory, or else begins anew with the
// files that are here. The error says what it waits for until that is known.
func (rc *Recovery) failsOverToStandby(s state.Pod) (bool, error) {
	if s.Failover != state.FailoverStandby || s.Standby.Checkpoint == "" || s.Standby.Node == rc.Node.Name {
		return false, nil
	}
	why := cmp.Or(rc.Readiness()(s.Standby.Node), rc.State.View().Closed(s.Standby.Node, s.UID, s.Needs))
	if why == "" {
		return true, nil
	}
	if s.CommitsOutput() || time.Since(rc.Started) < standbyBootTimeout {
		return false, fmt.Errorf("waiting for %s, which has its standby: %s", s.Standby.Node, why)
	}
	return false, nil
}

// reportLoss is for a pod of which nothing is on this host, though it came here with its state. One with a failover policy begins
// anew, and the mesh is told so; of any other a start would hide the loss.
func (rc *Recovery) reportLoss(ctx context.Context, s state.Pod) error {
	lost := "its state is not on this host any more"
	if why := rc.Teardown.Failure(s.UID); why != "" {
		lost = why
	}
	if !s.NeedsLease() {
		return errors.New(lost)
	}
	r, err := rc.State.Propose(ctx, state.StartOver{UID: s.UID, Node: rc.Node.Name, Epoch: s.Epoch, At: time.Now(), Reason: lost})
	switch {
	case err != nil:
		return fmt.Errorf("%s: telling the mesh: %w", lost, err)
	case !r.OK:
		return fmt.Errorf("%s: %s", lost, r.Reason)
	}
	if r.Pod.Node != rc.Node.Name { // it goes on from its standby, there
		return nil
	}
	return rc.StartOver(ctx, *r.Pod)
}

// RunStartOver starts pods of lost nodes as soon as this node hears that they are to begin here, until ctx ends. What fails, or
// waits for a move to be cleared away, is tried again every second.
func (rc *Recovery) RunStartOver(ctx context.Context, arriving func(uid string) bool) {
	changes := rc.State.Watch(ctx)
	for {
		var again <-chan time.Time
		for _, s := range rc.State.View().Pods() {
			if _, ours := rc.Owner.Owns(s); !ours || !ownership.StartsOver(s) {
				continue
			}
			err := rc.reconcileLocked(ctx, s, arriving)
			if rc.recordError(s.UID, err) && ctx.Err() == nil {
				rc.Log.Error("starting a pod of a lost node", "pod", s.Name, "from", s.Origin.From, "err", err)
			}
			if waits, _ := rc.Owner.AwaitsStart(s); waits && again == nil {
				again = time.After(pollInterval)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-changes:
		case <-again:
		}
	}
}

// recordError notes why a pod could not begin anew, nil if it could, and returns whether that is news of a failure.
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

// Pending says of a pod that waits to begin anew here what it waits for; ok is false of any other.
func (rc *Recovery) Pending(s state.Pod) (why string, ok bool) {
	if waits, err := rc.Owner.AwaitsStart(s); err != nil || !waits {
		return "", false
	}
	rc.mu.Lock()
	defer rc.mu.Unlock()
	why = "it begins anew here, since " + s.Origin.From + " was lost"
	if s.Origin.Checkpoint != "" {
		why = "it is restored from checkpoint " + s.Origin.Checkpoint
	}
	if trouble := rc.lastErrors[s.UID]; trouble != "" {
		why += "; the last try: " + trouble
	}
	return why, true
}
