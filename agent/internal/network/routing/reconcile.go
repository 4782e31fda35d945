package routing

import (
	"context"
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// reconcileInterval is how often routes are checked when no change is known.
const reconcileInterval = 10 * time.Second

// dataPlane is the part of [Router] that reconcile uses.
type dataPlane interface {
	apply(ctx context.Context, p plan) error
	// Flushed signals when another program has removed some of the network configuration.
	Flushed(ctx context.Context, flushed chan<- struct{}) error
	afterFlush(ctx context.Context)
	due() <-chan struct{}
	interval() time.Duration
}

// reconcile makes a node's data plane follow the committed state until ctx ends. Applying a plan reads all of the kernel's
// state, which is slow on a host with many pods. It is therefore skipped for commits that change no route, such as those of
// standbys.
func reconcile(ctx context.Context, node string, mesh cluster.State, r dataPlane, log *slog.Logger) {
	changes := mesh.Watch(ctx)
	flushed := make(chan struct{}, 1)
	var watching sync.WaitGroup
	defer watching.Wait()
	watching.Go(func() {
		for lastErr := ""; ctx.Err() == nil; task.Sleep(ctx, reconcileInterval) {
			if err := r.Flushed(ctx, flushed); err != nil && err.Error() != lastErr {
				lastErr = err.Error()
				log.Warn("cannot watch the network configuration; what other programs remove is repaired with a delay", "err", err)
			}
		}
	})
	var (
		applied plan // the last plan applied; zero after a failure
		repair  <-chan time.Time
	)
	for changed := false; ; {
		if next := planOf(node, mesh.View()); !changed || !reflect.DeepEqual(next, applied) {
			applied = next
			if err := r.apply(ctx, next); err != nil {
				applied = plan{}
				if ctx.Err() == nil {
					log.Error("could not set routes", "err", err)
				}
			}
			repair = time.After(r.interval())
		}
		changed = false
		select {
		case <-ctx.Done():
			return
		case <-changes:
			changed = true
		case <-flushed:
			r.afterFlush(ctx)
		case <-r.due():
		case <-repair:
		}
	}
}

// Apply sets a node's routes and tunnels once, from a view of the state.
func (r *Router) Apply(ctx context.Context, node string, v state.View) error {
	return r.apply(ctx, planOf(node, v))
}

// Run reconciles a node's routes, tunnels and remnants with the committed state until ctx ends.
func (r *Router) Run(ctx context.Context, node string, mesh cluster.State, log *slog.Logger) {
	var tending sync.WaitGroup
	defer tending.Wait()
	tending.Go(func() { r.tendRemnants(ctx, mesh, log) })
	reconcile(ctx, node, mesh, r, log)
}

// AdvertiseTunnels registers the node again whenever its tunnel endpoints differ from the committed ones, until ctx ends.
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
