package routing

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/network/follow"
	"github.com/drover-mesh/drover/configs"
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
	var last cluster.Memo[plan]
	routes := &follow.Loop[plan]{
		Name: "routes", State: mesh, Apply: r.apply, Every: reconcileInterval, Sooner: r.interval, Log: log,
		Plan: func(v state.View) plan { return last.Of(v, func(v state.View) plan { return planOf(node, v) }) },
	}
	flushed := make(chan struct{}, 1)
	watcher := task.Loop{Failed: task.LogOnce(log.Warn, "cannot watch the network configuration; what other programs remove is repaired with a delay")}
	var loops sync.WaitGroup
	defer loops.Wait()
	loops.Go(func() { routes.Run(ctx) })
	loops.Go(func() { watcher.Run(ctx, func(ctx context.Context) error { return r.Flushed(ctx, flushed) }) })
	for ; ; routes.Recheck() {
		select {
		case <-ctx.Done():
			return
		case <-flushed:
			r.afterFlush(ctx)
		case <-r.due():
		}
	}
}

// Apply sets a node's routes and tunnels once, from a view of the state.
func (r *Router) Apply(ctx context.Context, node string, v state.View) error {
	r.checks.forget()
	return r.apply(ctx, planOf(node, v))
}

// Run reconciles a node's routes, tunnels and remnants with the committed state until ctx ends.
func (r *Router) Run(ctx context.Context, node string, mesh cluster.State, log *slog.Logger) {
	var tending sync.WaitGroup
	defer tending.Wait()
	tending.Go(func() { r.tendRemnants(ctx, mesh, log) })
	if stop, err := r.checks.listen(); err == nil { // else every check is made
		defer stop()
	}
	reconcile(ctx, node, mesh, r, log)
}

// AdvertiseTunnels registers the node again whenever its tunnels or endpoints differ from the committed ones, until ctx ends. It also
// gives the mesh the node CIDR of the configuration. A new mesh can record neither that nor endpoints at first.
func (r *Router) AdvertiseTunnels(ctx context.Context, c configs.Config, self state.Node, mesh *cluster.Proposer) {
	task.Loop{Wake: task.On(mesh.Watch(ctx)), Every: time.Second}.Run(ctx, func(ctx context.Context) error {
		v := mesh.View()
		if self.Tunnels = r.Tunnels.Ends(); v.FeatureLevel() >= state.LevelNAT {
			self.Endpoints = c.Endpoints
		}
		if known, ok := v.Node(self.Name); ok && !(slices.Equal(known.Tunnels, self.Tunnels) && slices.Equal(known.Endpoints, self.Endpoints)) {
			mesh.Insist(ctx, state.RegisterNode{Node: self})
		}
		if v.FeatureLevel() >= state.LevelNAT && self.Server && c.NodeCIDR.IsValid() && !v.Network().NodeCIDR.IsValid() {
			mesh.Insist(ctx, state.SetMesh{PodCIDR: c.PodCIDR, Backend: c.Overlay.Backend, NodeCIDR: c.NodeCIDR})
		}
		return nil
	})
}
