package migration

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/peer"
	"github.com/drover-mesh/drover/agent/internal/pods/sleeper"
	"github.com/drover-mesh/drover/agent/internal/telemetry/observe"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// Move is an outgoing move in progress.
type Move struct {
	plan       migrate.Plan
	departure  *migrate.Departure
	asleep     *sleeper.Departure // nil unless the pod sleeps
	share      *peer.Share
	recorder   observe.Recorder
	requestCtx context.Context //nolint:containedctx // cancels this move and its retries
	cancel     context.CancelFunc
	done       chan struct{} // closed when report, err and next are set
	report     migrate.Report
	err        error
	recovered  bool  // an earlier agent began it
	next       *Move // the retry of this move, if an agent shutdown interrupted it

	mu      sync.Mutex
	events  []migrate.Progress
	changed chan struct{} // closed and replaced on each event
}

func (m *Move) summary() api.Move {
	p := m.plan
	return api.Move{ID: p.ID, Pod: p.Pod.Name, From: p.Source, To: p.Target, Mode: string(p.Mode)}
}

func (m *Move) publish(p migrate.Progress) {
	m.recorder.Event(eventOf(p))
	if r, ok := m.recorder.(observe.MemoryRecorder); ok && p.Memory != nil {
		r.Memory(observe.Memory(*p.Memory))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.events = append(m.events, p)
	close(m.changed)
	m.changed = make(chan struct{})
}

// since returns the events after the first n, and a channel that is closed on the next one.
func (m *Move) since(n int) ([]migrate.Progress, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.events[n:]), m.changed
}

// stream reports events to progress until the move has ended.
func (m *Move) stream(progress api.Progress) {
	progress.Started(m.summary())
	seen := 0
	for done := false; ; {
		events, changed := m.since(seen)
		for _, e := range events {
			progress.Event(eventOf(e))
		}
		seen += len(events)
		if done {
			return
		}
		select {
		case <-changed:
		case <-m.done:
			done = true
		}
	}
}

// outcome returns the record of a move that was undone. The abort is committed, but may take a moment to reach this node.
func (m *Move) outcome(ctx context.Context, mesh cluster.State) (state.Migration, error) {
	if _, begun := errors.AsType[*migrate.Error](m.err); !begun {
		p := m.plan
		return state.Migration{
			ID: p.ID, Pod: p.Pod.Name, Source: p.Source, Target: p.Target, Epoch: p.Epoch(), Phase: state.Aborted,
			Reason: "cancelled before anything had changed",
		}, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changes := mesh.Watch(ctx)
	for {
		if r, ok := mesh.View().Migration(m.plan.ID); ok && !r.Phase.Open() {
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

// Err returns the error of a move that has ended, or nil if it succeeded.
func (m *Move) Err() error { return m.err }

// Recovered reports whether an earlier agent began the move. Its result is then only in the mesh's record.
func (m *Move) Recovered() bool { return m.recovered }
