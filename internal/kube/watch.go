package kube

import (
	"context"

	"github.com/drover-mesh/drover/state"
)

// Viewer is the part of [Mesh] that only reads.
type Viewer interface {
	View() state.View
	Watch(ctx context.Context) <-chan struct{}
}

// OnChange calls changed at once, and again whenever the mesh's state may have changed. It returns when ctx ends.
func OnChange(ctx context.Context, mesh Viewer, changed func()) {
	changes := mesh.Watch(ctx)
	for open := true; open && ctx.Err() == nil; {
		changed()
		select {
		case _, open = <-changes:
		case <-ctx.Done():
		}
	}
}
