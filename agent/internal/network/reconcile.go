package network

import (
	"context"
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/internal/task"
	"github.com/drover-mesh/drover/state"
)

// reconcileInterval is how often routes are compared with what they should be, even if nothing is known to have changed.
const reconcileInterval = 10 * time.Second

// dataPlane is what keepRoutes needs of a router.
type dataPlane interface {
	apply(ctx context.Context, p plan) error
	// Flushed tells of what somebody has removed.
	Flushed(ctx context.Context, flushed chan<- struct{}) error
	due() <-chan struct{}
	every() time.Duration
}

// reconcile makes the data plane of a node follow the committed state until ctx ends. It goes through all that the kernel has, which
// takes long on a host with many pods: so not for each of the many commits that change no route, such as those of standbys.
func reconcile(ctx context.Context, node string, l cluster.State, r dataPlane, log *slog.Logger) {
	changes := l.Watch(ctx)
	flushed := make(chan struct{}, 1)
	var watching sync.WaitGroup
	defer watching.Wait()
	watching.Go(func() {
		for told := ""; ctx.Err() == nil; task.Sleep(ctx, reconcileInterval) {
			if err := r.Flushed(ctx, flushed); err != nil && err.Error() != told {
				told = err.Error()
				log.Warn("what somebody removes of the network comes back later", "err", err)
			}
		}
	})
	var (
		done   plan // as long as nothing is known to be wrong
		repair <-chan time.Time
	)
	for changed := false; ; {
		if next := planOf(node, l.View()); !changed || !reflect.DeepEqual(next, done) {
			done = next
			if err := r.apply(ctx, next); err != nil {
				done = plan{}
				if ctx.Err() == nil {
					log.Error("setting routes", "err", err)
				}
			}
			repair = time.After(r.every())
		}
		changed = false
		select {
		case <-ctx.Done():
			return
		case <-changes:
			changed = true
		case <-flushed:
		case <-r.due():
		case <-repair:
		}
	}
}

// Apply sets the routes and tunnels of a node once, as a view asks.
func (r *Router) Apply(ctx context.Context, node string, v state.View) error {
	return r.apply(ctx, planOf(node, v))
}

// Run keeps the routes and tunnels of a node as the committed state asks, until ctx ends.
func (r *Router) Run(ctx context.Context, node string, mesh cluster.State, log *slog.Logger) {
	reconcile(ctx, node, mesh, r, log)
}

// AdvertiseTunnels registers the node again whenever its tunnel endpoints differ from those that the mesh knows, until ctx ends.
func (r *Router) AdvertiseTunnels(ctx context.Context, self state.Node, mesh *cluster.Proposer) {
	changes := mesh.State.Watch(ctx)
	for {
		self.Tunnels = r.Tunnels.Ends()
		known, ok := mesh.State.View().Node(self.Name)
		if ok && !slices.Equal(known.Tunnels, self.Tunnels) && !mesh.Insist(ctx, state.RegisterNode{Node: self}) {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-changes:
		case <-time.After(time.Second):
		}
	}
}
