package drills

import (
	"context"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/drill"
	"github.com/drover-mesh/drover/agent/internal/drills/faults"
	"github.com/drover-mesh/drover/agent/internal/drills/witness"
	"github.com/drover-mesh/drover/agent/internal/feature"
	"github.com/drover-mesh/drover/agent/internal/mesh"
	"github.com/drover-mesh/drover/agent/internal/network"
	"github.com/drover-mesh/drover/agent/internal/transfer"
)

// Feature holds what later features use.
type Feature struct {
	feature.Work
	Service *Service
	// Reach is called at each point of a move, a checkpoint or a restore, for the faults of the agent's configuration.
	Reach func(ctx context.Context, point string)
}

// New builds the drill service with its faults and its witness.
func New(env feature.Env, m mesh.Feature, carry transfer.Feature, net network.Feature) (f Feature, err error) {
	points, err := drill.Open(env.Config.Drill, env.Log)
	if err != nil {
		return f, err
	}
	injector := &faults.Injector{Config: env.Config, Node: env.Node, Driver: env.Driver, State: m.Quorum, Detach: env.Detach}
	f.Reach = points.Reach
	f.Service = newService(Config{
		Node: env.Node, Enabled: env.Config.Drills.Enabled, State: m.Quorum, Faults: injector, Signal: Datagram{Port: env.Config.Address.Port()},
		Witness: &witness.Witness{Node: env.Node, Driver: env.Driver, State: m.Quorum, Router: net.Router, Pagers: carry.Pagers, Detach: env.Detach},
		Peer:    func(node string) api.Drills { return api.NewPeerClient(m.Peers, env.Node.Name, node) },
		Tasks:   env.Tasks, Events: env.Events, Log: env.LogFor("drills"),
	})

	f.AtStart.Run(points.Tell, injector.Run, f.Service.Run)
	return f, nil
}
