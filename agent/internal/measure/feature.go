package measure

import (
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
	"github.com/drover-mesh/drover/agent/internal/feature"
	"github.com/drover-mesh/drover/agent/internal/measure/topology"
	"github.com/drover-mesh/drover/agent/internal/measure/usage"
	"github.com/drover-mesh/drover/agent/internal/mesh"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/internal/traversal"
)

// Feature holds what later features use.
type Feature struct {
	feature.Work
	Measurer *cluster.Measurer
	Meter    *usage.Meter
	Rates    *topology.Rates // observes moves
}

// New builds the meters of this node, and the survey of all nodes.
func New(env feature.Env, stores storage.Stores, m mesh.Feature, kubelet topology.Kubelet, paths traversal.Reporter) (f Feature) {
	f.Rates = new(topology.Rates)
	survey := topology.New(topology.Config{
		Node: env.Node.Name, Window: env.Config.TrafficWindow, State: m.Quorum, Reader: m.Reader, Driver: env.Driver, Kubelet: kubelet, Rates: f.Rates,
		Members: m.Members, Gossip: m.Gossip, Transport: m.Transport, Peers: m.Peers, Paths: paths, Trusts: m.Trust.Trusts, Tasks: env.Tasks, Log: env.LogFor("topology"),
	})
	f.Measurer = &cluster.Measurer{Source: survey, Behind: m.Members.Behind}
	f.Meter = &usage.Meter{Node: env.Node, Driver: env.Driver, Reader: m.Reader, Quota: stores.Quota, Tasks: env.Tasks}

	f.API = []feature.Route{feature.Service(droverv1connect.NewTopologyHandler)(survey)}
	f.CaughtUp.Run(survey.Run)
	return f
}
