package cluster

import (
	"context"
	"sync/atomic"

	"github.com/drover-mesh/drover/state"
)

// A MeasurementSource collects what the nodes have measured.
type MeasurementSource interface {
	// Measurements asks the live nodes, and waits for a bounded time.
	Measurements(ctx context.Context) state.Measurements
	// Cached never blocks.
	Cached() state.Measurements
}

// A Measurer passes measurements to components that are built before their source. One that is nil, or has no source yet, knows
// nothing.
type Measurer struct {
	source atomic.Pointer[MeasurementSource]
}

// Follow sets the source.
func (m *Measurer) Follow(source MeasurementSource) { m.source.Store(&source) }

func (m *Measurer) hasSource() bool { return m != nil && m.source.Load() != nil }

// Cached returns what is known without asking another node.
func (m *Measurer) Cached() state.Measurements {
	if !m.hasSource() {
		return state.Measurements{}
	}
	return (*m.source.Load()).Cached()
}

// Fresh returns measurements that are at most seconds old.
func (m *Measurer) Fresh(ctx context.Context) state.Measurements {
	if !m.hasSource() {
		return state.Measurements{}
	}
	return (*m.source.Load()).Measurements(ctx)
}

// Schedule sets r.Measured and calls [state.Schedule]. It asks other nodes only if there is a choice to make.
func (m *Measurer) Schedule(ctx context.Context, v state.View, r *state.Request) state.Decision {
	r.Measured = m.Cached()
	if d := state.Schedule(v, *r); !m.hasSource() || len(d.Nodes) < 2 || !d.Nodes[1].Fits {
		return d
	}
	r.Measured = m.Fresh(ctx)
	return state.Schedule(v, *r)
}
