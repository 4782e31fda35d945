package cluster

import (
	"context"
	"slices"

	"github.com/drover-mesh/drover/state"
)

// A MeasurementSource collects what the nodes have measured.
type MeasurementSource interface {
	// Measurements asks the live nodes, and waits for a bounded time.
	Measurements(ctx context.Context) state.Measurements
	// Cached never blocks.
	Cached() state.Measurements
}

// A Measurer schedules with measurements. One that is nil, or has no source, knows nothing.
type Measurer struct {
	Source MeasurementSource
	Behind func() []string // see [Members.Behind]; may be nil
}

// ForArrivals extends ready to refuse the nodes that are behind. They would not learn of a new pod or a move in time.
func (m *Measurer) ForArrivals(ready Readiness) Readiness {
	behind := m.behind()
	if len(behind) == 0 || ready == nil {
		return ready
	}
	return func(node string) string {
		if slices.Contains(behind, node) {
			return "it is catching up with the mesh"
		}
		return ready(node)
	}
}

func (m *Measurer) behind() []string {
	if m == nil || m.Behind == nil {
		return nil
	}
	return m.Behind()
}

func (m *Measurer) hasSource() bool { return m != nil && m.Source != nil }

// Cached returns what is known without asking another node.
func (m *Measurer) Cached() state.Measurements {
	if !m.hasSource() {
		return state.Measurements{}
	}
	return m.Source.Cached()
}

// Fresh returns measurements that are at most seconds old.
func (m *Measurer) Fresh(ctx context.Context) state.Measurements {
	if !m.hasSource() {
		return state.Measurements{}
	}
	return m.Source.Measurements(ctx)
}

// Schedule completes r and calls [state.Schedule]. It asks other nodes only if there is a choice to make.
func (m *Measurer) Schedule(ctx context.Context, v state.View, r *state.Request) state.Decision {
	r.Measured, r.Ready = m.Cached(), m.ForArrivals(r.Ready)
	if d := state.Schedule(v, *r); !m.hasSource() || len(d.Nodes) < 2 || !d.Nodes[1].Fits {
		return d
	}
	r.Measured = m.Fresh(ctx)
	return state.Schedule(v, *r)
}
