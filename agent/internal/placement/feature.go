package placement

import (
	"context"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
	"github.com/drover-mesh/drover/agent/internal/custody"
	"github.com/drover-mesh/drover/agent/internal/drills"
	"github.com/drover-mesh/drover/agent/internal/feature"
	"github.com/drover-mesh/drover/agent/internal/measure"
	"github.com/drover-mesh/drover/agent/internal/mesh"
	"github.com/drover-mesh/drover/agent/internal/moves"
	"github.com/drover-mesh/drover/agent/internal/moves/group"
	"github.com/drover-mesh/drover/agent/internal/moves/migration"
	"github.com/drover-mesh/drover/agent/internal/network"
	"github.com/drover-mesh/drover/agent/internal/placement/alarms"
	"github.com/drover-mesh/drover/agent/internal/placement/drain"
	"github.com/drover-mesh/drover/agent/internal/placement/rebalance"
	"github.com/drover-mesh/drover/agent/internal/placement/room"
	"github.com/drover-mesh/drover/state"
)

// Feature holds what later features use.
type Feature struct {
	feature.Work
	Drainer *drain.Drainer
}

// New builds drains, rebalancing and alarms.
func New(env feature.Env, m mesh.Feature, measured measure.Feature, net network.Feature, drill drills.Feature, keep custody.Feature, move moves.Feature) (f Feature) {
	c, self, log := env.Config, env.Node.Name, env.LogFor("health")
	f.Drainer = &drain.Drainer{
		Node: env.Node, Cold: move.Cold, Dispatch: move.Dispatch, Measurer: measured.Measurer, Events: env.Events, Flows: net.Flows, Moves: move.Live,
		Owner: keep.Owner, Peers: m.Peers, Proposer: m.Proposer, Quorum: m.Quorum, Reader: m.Reader, Readiness: m.Readiness, Router: net.Router,
	}
	rebalancer := &rebalance.Service{
		Node: self, Config: c.Rebalance, View: move.Dispatch.View, Measure: measured.Measurer.Fresh, Measurer: measured.Measurer, Readiness: m.Readiness,
		RunningDrill: drill.Service.Running, Mover: move.Groups, Proposer: m.Proposer, Events: env.Events, Log: env.LogFor("rebalance"),
		Peer: func(node string) *api.Client { return api.NewPeerClient(m.Peers, self, node) },
	}
	watcher := &alarms.Watcher{
		Node: self, Config: c.Health, Proposer: m.Proposer, Emit: env.Events.Emit, Log: log,
		Sensors: alarms.Host{Proc: "/proc", StateDir: c.StateDir, CgroupParent: c.CgroupParent, Cgroup: env.Driver.Cgroup},
	}
	responder := &alarms.Responder{
		Node: self, Config: c.Health, Proposer: m.Proposer, Readiness: m.Readiness, Measured: measured.Measurer.Cached, Measurer: measured.Measurer,
		WithKubelets: move.Dispatch.WithKubelets, Emit: env.Events.Emit, Log: log,
		Move: func(ctx context.Context, members []group.Member) error {
			_, err := move.Groups.Move(ctx, members, api.MoveOptions{}, func(string) api.Progress { return migration.Unobserved{} })
			return err
		},
	}

	finder := &room.Finder{
		State: m.Quorum, Leads: func() bool { return m.Quorum.Leader() == self }, Readiness: m.Readiness, Measured: measured.Measurer.Cached, Emit: env.Events.Emit,
		Move: func(ctx context.Context, p state.Pod, node string) error {
			_, err := move.Dispatch.Move(ctx, p, node, api.MoveOptions{}, migration.Unobserved{})
			return err
		},
	}
	f.API = []feature.Route{
		feature.Service(api.NewSiteDrainsHandler)(f.Drainer),
		feature.Service(droverv1connect.NewRebalancingHandler)(rebalancer),
		feature.Service(droverv1connect.NewAlarmsHandler)(responder),
	}
	f.CaughtUp.Run(rebalancer.Run, watcher.Run, responder.Run, finder.Run)
	return f
}
