package migration

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// Move is a departure under way.
type Move struct {
	plan      migrate.Plan
	departure *migrate.Departure
	asked     context.Context //nolint:containedctx // ends when nobody wants the move any more; that of next too
	cancel    context.CancelFunc
	done      chan struct{} // closed when report, err and next are set
	report    migrate.Report
	err       error
	next      *Move // begins this one again, which the stop of an agent has ended

	mu      sync.Mutex
	events  []migrate.Progress
	changed chan struct{} // closed and made anew with each event
}

func (m *Move) publish(p migrate.Progress) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.events = append(m.events, p)
	close(m.changed)
	m.changed = make(chan struct{})
}

// since returns the events after the first n, and what closes with the next.
func (m *Move) since(n int) ([]migrate.Progress, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.events[n:]), m.changed
}

// stream tells progress what happens until the move has ended.
func (m *Move) stream(progress api.Progress) {
	p := m.plan
	progress.Started(api.Move{ID: p.ID, Pod: p.Pod.Name, From: p.Source, To: p.Target, Mode: string(p.Mode)})
	told := 0
	for over := false; ; {
		events, news := m.since(told)
		for _, e := range events {
			progress.Event(eventOf(e))
		}
		told += len(events)
		if over {
			return
		}
		select {
		case <-news:
		case <-m.done:
			over = true
		}
	}
}

// outcome is the record of a move that was undone. Its end was agreed, and this node hears of it a moment later.
func (m *Move) outcome(ctx context.Context, l cluster.State) (state.Migration, error) {
	if _, begun := errors.AsType[*migrate.Error](m.err); !begun {
		p := m.plan
		return state.Migration{
			ID: p.ID, Pod: p.Pod.Name, Source: p.Source, Target: p.Target, Epoch: p.Epoch(), Phase: state.Aborted,
			Reason: "cancelled before anything had changed",
		}, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changes := l.Watch(ctx)
	for {
		if r, ok := l.View().Migration(m.plan.ID); ok && !r.Phase.Open() {
			return r, nil
		}
		select {
		case <-ctx.Done():
			return state.Migration{}, ctx.Err()
		case <-changes:
		}
	}
}

func (m *Move) step() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.events) == 0 {
		return ""
	}
	return m.events[len(m.events)-1].Step
}

// Err returns why a move that has ended failed, or nil.
func (m *Move) Err() error { return m.err }
