package sleeper

import (
	"context"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// Has reports whether a pod sleeps or is being woken. Its containers must not be started then.
func (m *Manager) Has(uid string) bool { return m.Store.Has(uid) }

// StateOf returns what the mesh should know of a pod's sleep, or nil if the pod is awake.
func (m *Manager) StateOf(p state.Pod) *state.Sleep {
	if !m.Store.Has(p.UID) {
		return nil
	}
	e := m.entryOf(p)
	m.mu.Lock()
	defer m.mu.Unlock()
	if e.asleep == nil && p.Sleep != nil { // this agent has not looked at it yet
		return p.Sleep
	}
	s := &state.Sleep{Lends: e.policy.Lends && !e.claims, NeedsRoom: !e.needsRoom.IsZero() && !e.claims}
	if e.asleep != nil {
		s.Since = e.asleep.since
	}
	return s
}

// RunReports reports to the mesh which pods sleep, until ctx ends.
func (m *Manager) RunReports(ctx context.Context) {
	loop := task.Loop{
		Wake: task.On(m.Changed.Watch(ctx)), Rest: lockRetry, Failed: task.LogOnce(m.Log.Warn, "could not report which pods sleep; they sleep and wake all the same"),
	}
	loop.Run(ctx, func(ctx context.Context) (err error) {
		for _, p := range m.Proposer.View().PodsAt(m.Node.Name) {
			if _, ours := m.Owner.Owns(p); ours && !p.Stopped && !m.Arriving(p.UID) && err == nil {
				err = m.report(ctx, p)
			}
		}
		return err
	})
}

func (m *Manager) report(ctx context.Context, p state.Pod) error {
	now, was := m.StateOf(p), p.Sleep
	if now == was || now != nil && was != nil && now.Lends == was.Lends && now.NeedsRoom == was.NeedsRoom && now.Since.Sub(was.Since).Abs() < time.Second {
		return nil
	}
	_, err := m.Proposer.ProposeAndSync(ctx, "reporting the sleep of pod "+p.Name, state.ReportSleep{Node: m.Node.Name, UID: p.UID, Epoch: p.Epoch, Sleep: now})
	return err // a refusal means that the pod has moved or stopped
}

// Describe returns a pod's sleep for its users, or nil if it has nothing to do with sleep.
func (m *Manager) Describe(p state.Pod) *api.Sleep {
	asleep := m.Store.Has(p.UID)
	m.mu.Lock()
	defer m.mu.Unlock()
	e := m.pods[p.UID]
	if e == nil {
		e = new(entry)
	}
	if !asleep && e.policy.After == 0 && e.woke.at.IsZero() {
		return nil
	}
	s := &api.Sleep{AfterS: int64(e.policy.After / time.Second), Asleep: asleep, WokeAt: e.woke.at, WokenBy: e.woke.what, WakeMS: api.Milliseconds(e.wakeTook)}
	switch {
	case !asleep && e.policy.After > 0 && !p.Stopped:
		s.ActiveAt, s.KeptAwakeBy = e.active.at, e.active.what
	case asleep && e.asleep != nil:
		s.Since, s.Bytes = e.asleep.since, e.asleep.bytes
	}
	if e.failure.why != "" {
		s.Problem = e.failure.why + "; " + e.failure.fix
	}
	s.NeedsRoom = !e.needsRoom.IsZero() && !e.claims
	return s
}
