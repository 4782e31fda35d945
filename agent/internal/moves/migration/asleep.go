package migration

import (
	"context"
	"time"

	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

func (m *Manager) maySleep(p migrate.Plan) bool { return m.Sleeper != nil && p.Kubernetes == nil }

// withSleep adapts a plan to whether its pod sleeps now, which the mesh may not know yet.
func (m *Manager) withSleep(p migrate.Plan) migrate.Plan {
	if !m.maySleep(p) {
		return p
	}
	if p.Pod.Sleep = m.Sleeper.StateOf(p.Pod); p.Pod.Sleep != nil {
		p.Mode, p.Terms.Handover, p.Terms.FilesLast = migrate.StopCopy, migrate.HandoverCommitted, false
	}
	return p
}

// again returns the plan of a retry. A pod that has woken meanwhile gets the mode that it would have had.
func (m *Manager) again(p migrate.Plan) migrate.Plan {
	slept := p.Pod.Sleep != nil
	if p = m.withSleep(p); slept && p.Pod.Sleep == nil {
		p.Mode = migrate.DefaultMode
		if settings, err := m.Driver.Settings(p.Pod); err == nil && settings.Mode != "" {
			p.Mode = migrate.Mode(settings.Mode)
		}
	}
	return p
}

// depart runs a move. If the pod wakes before the freeze, depart returns the plan for moving it live.
func (m *Manager) depart(move *Move) (live *migrate.Plan) {
	ctx, cancel := context.WithCancelCause(move.requestCtx)
	defer cancel(nil)
	if m.maySleep(move.plan) {
		var err error
		if move.asleep, err = m.Sleeper.Depart(ctx, move.plan.Pod, cancel); err != nil {
			move.err = err
			return nil
		}
	}
	move.report, move.err = move.departure.Run(m.Tasks.Context(), ctx)
	if move.asleep == nil || !move.asleep.End() || move.requestCtx.Err() != nil || move.plan.Group != "" {
		return nil
	}
	m.awaitOwned(move)
	next := move.plan
	next.ID, next.Asked = "m-"+node.NewID(), time.Now()
	return &next
}

// awaitOwned lets this node's view catch up with the abort of a move.
func (m *Manager) awaitOwned(move *Move) {
	ctx, cancel := context.WithTimeout(move.requestCtx, rollbackTime)
	defer cancel()
	_ = m.State.Sync(ctx) // the next move then fails, and says why
}

// wakingSource keeps a sleeping pod from being handed over once it has begun to wake.
type wakingSource struct {
	migrate.Source
	move *Move
}

func (s wakingSource) Cutover(ctx context.Context, p state.Pod, target string) (migrate.Cutover, error) {
	if err := s.move.asleep.Freeze(); err != nil {
		return nil, err
	}
	return s.Source.Cutover(ctx, p, target)
}
