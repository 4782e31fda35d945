package sleeper

import (
	"context"
	"errors"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/state"
)

// ErrMoved means that a pod has left this node before it woke.
var ErrMoved = errors.New("it has moved to another node")

// Sleep puts a pod of this node to sleep for a user. It does nothing if the pod sleeps.
func (m *Manager) Sleep(ctx context.Context, p state.Pod) error {
	p, err := m.Owner.LockOwned("putting pod "+p.Name+" to sleep", p)
	if err != nil {
		return err
	}
	defer m.Owner.Unlock(p.UID)
	m.Owner.SetPurpose(ownership.Starting, p.UID)
	m.awaitReady(ctx, p)
	return m.fallAsleep(ctx, m.entryOf(p), p, "on request", func() bool { return true })
}

// awaitReady gives the readiness of a pod that has just started time to be committed.
func (m *Manager) awaitReady(ctx context.Context, p state.Pod) {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	for changed := m.State.Watch(ctx); ctx.Err() == nil && !p.Stopped && !m.State.View().PodReady(p.UID); {
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// Wake returns when a pod of this node runs, and keeps it awake until release is called. why names the cause for the user.
func (m *Manager) Wake(ctx context.Context, p state.Pod, why string) (release func(), err error) {
	what, e := "waking pod "+p.Name, m.entryOf(p)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changed, committed, begun := e.changed.Watch(ctx), m.State.Watch(ctx), time.Now()
	var falling bool
	m.with(func() {
		falling, e.failures = e.interrupt != nil, 0
		e.users++
		e.disturb(why)
	})
	release = func() { m.with(func() { e.users--; e.active = event{time.Now(), why} }) }
	if e.poke.Notify(); falling {
		m.Owner.AwaitUnlocked(p.UID, begun)
	}
	for err == nil {
		var failed failure
		var stuck bool
		m.with(func() { failed, stuck = e.failure, !e.needsRoom.IsZero() && time.Since(e.needsRoom) > 2*roomTimeout })
		now, _ := m.State.View().PodByUID(p.UID)
		switch {
		case now.Node != m.Node.Name:
			err = api.Errorf(api.Unavailable, what, "%w", ErrMoved).WithCure("try again")
		case !m.Store.Has(p.UID):
			return release, nil
		case failed.at.After(begun):
			err = api.Errorf(failed.code, what, "%s", failed.why).WithCure(failed.fix)
		case stuck && now.Migration == "" && time.Since(begun) > roomTimeout:
			err = api.Errorf(api.FailedPrecondition, what, "its node lacks the memory, and no other has taken it").
				WithCure("free some memory, and it wakes by itself; see drover events pod/" + p.Name)
		default:
			select {
			case <-changed:
			case <-committed:
			case <-time.After(time.Second): // a wait for memory ends by time alone
			case <-ctx.Done():
				err = ctx.Err()
			}
		}
	}
	release()
	return nil, err
}

// WakeToStop wakes a locked pod, so that its programs can shut down gracefully. If the wake fails, the pod ends without that.
func (m *Manager) WakeToStop(ctx context.Context, p state.Pod) error {
	if !m.Store.Has(p.UID) {
		return nil
	}
	e := m.entryOf(p)
	if m.recover(ctx, e, p) != nil || !m.Store.Has(p.UID) {
		return nil
	}
	if lack := m.claimRoom(e, p, false); lack == "" {
		m.with(func() { e.disturb("the request to stop it") }) // not earlier: a pod that is wanted would move in order to wake
		_ = m.wake(ctx, e, p)                                  // it has reported a failure
	} else if !p.Deleting || len(p.Needs.Volumes) > 0 {
		why, fix := "it must wake to shut down, and can't: "+lack, "free some memory, or skip the graceful shutdown: drover pod stop "+p.Name+" --time 0s"
		m.Events.Emit(events.Event{Type: events.Warning, Reason: "WakeBlocked", Pod: p.Name, Series: "wake", Message: why + "; " + fix})
		return api.Errorf(api.FailedPrecondition, "stopping pod "+p.Name, "%s", why).WithCure(fix)
	}
	return nil
}

// Discard gives up the memory of a locked pod that is stopped, or being removed.
func (m *Manager) Discard(ctx context.Context, p state.Pod) error {
	if !m.Store.Has(p.UID) {
		return nil
	}
	if err := errors.Join(m.Router.RemovePod(ctx, p.UID), m.Target.Restorer.Destroy(ctx, m.wakePlan(p))); err != nil {
		return err
	}
	r, _ := m.Store.Record(p.UID) // a damaged one has no history to keep
	if err := errors.Join(m.Driver.Vacate(ctx, p.UID, r.History), m.Target.Pagers.End(ctx, p.UID), m.Target.Forget(ctx, m.wakePlan(p))); err != nil {
		return err
	}
	if err := errors.Join(m.Source.Forget(ctx, m.dumpPlan(p)), m.Store.Remove(p.UID)); err != nil {
		return err
	}
	m.setAwake(m.entryOf(p))
	m.Events.Emit(events.Event{Type: events.Warning, Reason: "EndedAsleep", Pod: p.Name, Message: "it was stopped in its sleep, so its programs could not shut down"})
	return m.Bell.Forget(p.UID)
}
