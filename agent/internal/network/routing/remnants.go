package routing

import (
	"context"
	"log/slog"
	"time"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// tendInterval is how often a node checks whether the connections that pods have left behind are finished.
const tendInterval = 500 * time.Millisecond

// Remnants returns what this node still finishes for pods that have left, and removes what is finished or no longer wanted. The
// state must have caught up with the mesh.
func (r *Router) Remnants(ctx context.Context, mesh cluster.State) ([]route.Remnant, error) {
	return r.TendRemnants(ctx, func(uid string, epoch uint64) route.Verdict {
		p, ok := mesh.View().PodByUID(uid)
		if !ok {
			return route.RemnantEnds
		}
		return verdict(p, epoch)
	})
}

// verdict decides about the remnant of a pod that got an epoch when it left.
func verdict(p state.Pod, epoch uint64) route.Verdict {
	switch {
	case p.Origin != nil && p.Origin.Epoch > epoch: // the pod has restarted since, without its connections
		return route.RemnantEnds
	case p.CommitsOutput() && (p.Standby.Checkpoint == "" || p.Standby.Epoch < epoch): // a failover could still undo this output
		return route.RemnantWaits
	}
	return route.RemnantSends
}

// tendRemnants calls Remnants regularly until ctx ends.
func (r *Router) tendRemnants(ctx context.Context, mesh cluster.State, log *slog.Logger) {
	loop := task.Loop{Every: tendInterval, Failed: task.LogOnce(log.Warn, "could not check the connections that pods have left behind")}
	task.Sleep(ctx, tendInterval) // the routes come first
	loop.Run(ctx, func(ctx context.Context) error {
		_, err := r.Remnants(ctx, mesh)
		return err
	})
}
