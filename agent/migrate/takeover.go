package migrate

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/state"
)

// restoreTimeout limits a restore, so that one that hangs doesn't hold the pod forever. 100 GB take two minutes.
const restoreTimeout = 10 * time.Minute

// TakeOver restores the pod from the received data and resumes it once Activate or Arm has won. It calls report for each
// milestone; report must not block. The take-over continues even if the request that started it ends.
func (a *Arrivals) TakeOver(peer, id string, m Manifest, report func(Milestone)) error {
	x, err := a.find(peer, id)
	if err != nil {
		return err
	}
	if !x.plan.Armable { // otherwise Ready has announced it
		x.driver.post(event{ahead: decide.Restore}) // the pod is frozen, and the last of its data is in transit
	}
	if err := x.driver.operation("await data", func() error { return x.inbound.wait(a.lifetime, m) }); err != nil {
		return err // the source aborts
	}
	if m.Pages != nil {
		if err := x.seal(a.lifetime, *m.Pages); err != nil {
			return err
		}
	}
	if !x.take(report) {
		return fmt.Errorf("move %s has already ended", id)
	}
	x.driver.post(event{in: decide.Arrived{}})
	select {
	case <-x.ended:
	case <-x.driver.over: // the agent is stopping
	}
	return nil
}

// seal finishes receiving the pod's memory, and verifies it.
func (x *arrival) seal(ctx context.Context, s Sum) error {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if !x.receives() {
		return fmt.Errorf("move %s has already ended", x.plan.ID)
	}
	return during("sealing the pod's memory", x.driver.operation("verify memory", func() error { return x.dest.Seal(ctx, x.plan, s) }))
}

// take notes that everything has arrived, and where to report milestones.
func (x *arrival) take(report func(Milestone)) bool {
	x.stateMu.Lock()
	defer x.stateMu.Unlock()
	if !x.accepting || x.taken {
		return false
	}
	x.taken, x.report = true, report
	return true
}

// prepare waits until the Prepare step has ended.
func (x *arrival) prepare(ctx context.Context) error {
	answer := make(chan error, 1)
	x.stateMu.Lock()
	x.waiters = append(x.waiters, answer)
	x.stateMu.Unlock()
	x.driver.post(event{in: decide.Begin{}})
	select {
	case err := <-answer:
		return err
	case <-x.driver.over:
		return x.refusal("has already ended")
	case <-ctx.Done():
		return ctx.Err()
	}
}

// handled implements handler. It updates whether data is accepted, and answers the requests that wait for Prepare.
func (x *arrival) handled(in decide.Input) {
	if in == (decide.Recorded{Step: decide.Restore}) {
		x.hasTaken.Store(true)
		x.accompany()
	}
	x.stateMu.Lock()
	defer x.stateMu.Unlock()
	x.accepting = x.target.Takes()
	var err error
	switch in := in.(type) {
	case decide.Failed:
		err = x.driver.failure(in.Why)
	case decide.RecordFailed:
		err = x.driver.failure(in.Why)
	default:
		if x.target.Ended() {
			err = x.refusal("has already ended")
		}
	}
	if !x.accepting && err == nil { // Prepare is still running
		return
	}
	for _, answer := range x.waiters {
		answer <- err
	}
	x.waiters = nil
}

// run drives the incoming move until it has no work left, or the agent stops.
func (x *arrival) run() {
	end, err := x.driver.run(x.lifetime, x.work)
	x.stopReceiving()
	x.reportEnd(end)
	if err == nil {
		x.leave()
		close(x.ended)
	}
}

// decided implements handler.
func (x *arrival) decided(a decide.Action) {
	t, ok := a.(decide.Tell)
	if !ok {
		return
	}
	if t.Milestone == decide.Prepared || t.Milestone == decide.GaveUp {
		select {
		case x.prepared <- struct{}{}:
		default:
		}
	}
	if t.Milestone == decide.Prepared {
		return
	}
	if t.Milestone == decide.GaveUp {
		x.Log.Error("could not take a pod over", "move", x.plan.ID, "pod", x.plan.Pod.Name, "err", t.Why)
	}
	x.stateMu.Lock()
	report := x.report
	if t.Milestone == decide.GaveUp {
		x.why = t.Why
	}
	x.stateMu.Unlock()
	report(Milestone{Name: string(t.Milestone), Error: t.Why})
}

// recorded implements handler.
func (x *arrival) recorded(ctx context.Context, s decide.Step) {
	if s == decide.Restore {
		x.reach(ctx, x.plan, AsTarget, string(s))
	}
}

// proposing implements handler.
func (x *arrival) proposing(ctx context.Context, c state.Command) {
	switch c.(type) {
	case state.Activate, state.AdvanceMember:
		x.reach(ctx, x.plan, AsTarget, string(decide.Activate))
	case state.Arm:
		x.reach(ctx, x.plan, AsTarget, arm)
	case state.Complete:
		x.reach(ctx, x.plan, AsTarget, complete)
	}
}

// fired implements handler. A source does not count as silent while a stream from it is being received.
func (x *arrival) fired(t decide.Timer) decide.Input {
	if t == decide.Silence {
		if !x.mu.TryLock() {
			return decide.Heard{}
		}
		x.mu.Unlock()
	}
	return decide.Fired{Timer: t}
}

// do implements handler. It waits for the streams being received; if their data is no longer needed, it closes them
// first.
func (x *arrival) do(ctx context.Context, s decide.Step) error {
	switch s {
	case decide.Discard, decide.Destroy, decide.Forget:
		x.stopReceiving()
		_ = x.inbound.abort(errors.New("the move was ended"))
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	switch s {
	case decide.Prepare:
		x.reach(ctx, x.plan, AsTarget, "reserve")
		return x.dest.Prepare(ctx, x.plan)
	case decide.Restore:
		return x.doRestore(ctx)
	case decide.Resume:
		x.reach(ctx, x.plan, AsTarget, resume)
		return during("resuming", x.restore.Resume(ctx))
	case decide.Cancel:
		return x.dest.Cancel(ctx, x.plan)
	case decide.Release:
		x.reach(ctx, x.plan, AsTarget, string(s))
		return x.dest.Release(ctx, x.plan)
	case decide.Paging:
		return x.dest.Paging(ctx, x.plan)
	case decide.Fail:
		return x.dest.Fail(ctx, x.plan, x.gaveUp())
	case decide.Discard:
		return x.dest.Discard(ctx, x.plan)
	case decide.Destroy:
		return x.dest.Destroy(ctx, x.plan)
	case decide.Forget:
		x.reach(ctx, x.plan, AsTarget, "retire")
		return x.dest.Forget(ctx, x.plan)
	}
	return fmt.Errorf("a target can't run step %s", s)
}

// gaveUp returns the machine's last reported reason why the pod does not run here.
func (x *arrival) gaveUp() string {
	x.stateMu.Lock()
	defer x.stateMu.Unlock()
	return x.why
}

// doRestore has CRIU restore the pod up to its post-restore hook. The caller holds x.mu.
func (x *arrival) doRestore(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, restoreTimeout)
	defer cancel()
	if x.restore, err = x.dest.Restore(ctx, x.plan); err != nil {
		return fmt.Errorf("starting the restore: %w", err)
	}
	if err := x.restore.Wait(ctx); err != nil {
		return fmt.Errorf("restoring: %w", err)
	}
	x.reach(ctx, x.plan, AsTarget, gate)
	return nil
}

func during(what string, err error) error {
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}
