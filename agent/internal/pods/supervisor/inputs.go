package supervisor

import (
	"cmp"
	"context"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/internal/podconfig"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

const (
	// inputsInterval is the shortest time between two updates.
	inputsInterval = 500 * time.Millisecond
	// inputsRetry is how soon a failed update is repeated if the committed state stays the same.
	inputsRetry = 5 * time.Second
)

// fetchInputs returns a pod's current ConfigMaps and Secrets, or nil if it has them. It may return a part along with an error.
func (su *Supervisor) fetchInputs(ctx context.Context, p state.Pod) (*podconfig.Inputs, error) {
	has, needed := su.Runtime.Inputs(p.UID)
	if !needed {
		return nil, nil
	}
	known := cmp.Or(has, su.Stored.Inputs(p))
	next, err := cmp.Or(known, &podconfig.Inputs{}).Update(ctx, su.State.View(), p, su.Secrets)
	if known == nil && err != nil || has != nil && has.Equal(next) {
		return nil, err
	}
	return &next, err
}

// UsesClusterDNS reports whether a pod's containers start with the mesh's resolver.
func (su *Supervisor) UsesClusterDNS(uid string) bool {
	v := su.State.View()
	p, ok := v.PodByUID(uid)
	return ok && podconfig.UsesClusterDNS(v.FeatureLevel(), p)
}

// awaitsInputs reports whether a pod can't start for lack of its ConfigMaps and Secrets.
func (su *Supervisor) awaitsInputs(uid string) bool {
	has, needed := su.Runtime.Inputs(uid)
	return needed && has == nil
}

// provideInputs gives a locked pod its inputs before it starts. If that fails, those of an earlier start will do.
func (su *Supervisor) provideInputs(ctx context.Context, p state.Pod) error {
	next, err := su.fetchInputs(ctx, p)
	if next != nil {
		err = su.Runtime.SetInputs(p.UID, *next)
		su.Stored.InputsChanged()
	}
	if err != nil && su.awaitsInputs(p.UID) {
		return api.Errorf(api.FailedPrecondition, "configuring pod "+p.Name, "%w", err).
			WithCure("create or correct its ConfigMaps and Secrets with drover apply")
	}
	return nil
}

// inputsCheck is the result of the last update of a pod's inputs.
type inputsCheck struct {
	index   uint64 // of the committed state
	latest  string // an offline node counts the index on by itself
	at      time.Time
	problem string
}

// InputsProblem says why a pod lacks its current ConfigMaps and Secrets, or returns "".
func (su *Supervisor) InputsProblem(uid string) string { return su.lastCheck(uid).problem }

func (su *Supervisor) lastCheck(uid string) inputsCheck {
	if checks := su.inputsChecks.Load(); checks != nil {
		return (*checks)[uid]
	}
	return inputsCheck{}
}

// RunInputs keeps the ConfigMaps and Secrets of this node's pods current, until ctx ends. It is apart from Run, so that a slow
// server delays no restart.
func (su *Supervisor) RunInputs(ctx context.Context, arriving func(uid string) bool) {
	task.Loop{Wake: task.On(su.State.Watch(ctx)), Every: inputsRetry, Rest: inputsInterval}.RunTimed(ctx, func(ctx context.Context) (again time.Duration, _ error) {
		v, checks := su.State.View(), map[string]inputsCheck{}
		for _, p := range v.PodsAt(su.Node.Name) {
			last := su.lastCheck(p.UID)
			checks[p.UID] = last
			if last.index == v.Index() && last.latest == v.Latest() && (last.problem == "" || time.Since(last.at) < inputsRetry) {
				continue
			}
			problem, done := "", false
			if !arriving(p.UID) {
				problem, done = su.updateInputs(ctx, p)
			}
			if !done || ctx.Err() != nil {
				again = inputsInterval
				continue
			}
			checks[p.UID] = inputsCheck{index: v.Index(), latest: v.Latest(), at: time.Now(), problem: problem}
			if problem != "" && problem != last.problem {
				su.Events.Emit(events.Event{Type: events.Warning, Reason: "ConfigFailed", Pod: p.Name, Series: problem, Message: problem})
			}
		}
		su.inputsChecks.Store(&checks)
		return again, nil
	})
}

// updateInputs updates one pod. done is false if the pod is busy. It holds the lock only to write, so that no move waits for a server.
func (su *Supervisor) updateInputs(ctx context.Context, p state.Pod) (problem string, done bool) {
	if !su.runsHere(p) {
		return "", false
	}
	next, err := su.fetchInputs(ctx, p)
	if next != nil {
		if !su.Owner.AwaitUnlocked(p.UID, time.Now()) || !su.Owner.TryLockFor(ownership.Maintenance, p.UID) {
			return "", false
		}
		defer su.Owner.Unlock(p.UID)
		if !su.runsHere(p) {
			return "", false
		}
		err = cmp.Or(su.Runtime.SetInputs(p.UID, *next), err)
		su.Stored.InputsChanged()
	}
	switch {
	case err == nil:
		return "", true
	case su.awaitsInputs(p.UID):
		return "waiting for its configuration: " + err.Error(), true
	}
	return "keeping its last configuration: " + err.Error(), true
}

// runsHere reports whether the local copy of a pod is its current one, and stays here.
func (su *Supervisor) runsHere(p state.Pod) bool {
	now, ours := su.Owner.Owns(p)
	startsOver, err := su.Owner.AwaitsStart(now)
	return ours && now.Epoch == p.Epoch && !now.Deleting && !now.Stopped && !startsOver && err == nil && su.Runtime.Ready(p.UID) &&
		!su.Sleep.Has(p.UID)
}
