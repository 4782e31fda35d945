package cluster

import (
	"context"

	"github.com/drover-mesh/drover/state"
)

// State is the mesh's committed state, as a node reads and changes it.
type State interface {
	Propose(ctx context.Context, c state.Command) (state.Result, error)
	View() state.View
	Watch(ctx context.Context) <-chan struct{}
	// Sync waits until View includes everything that was committed before the call.
	Sync(ctx context.Context) error
}
