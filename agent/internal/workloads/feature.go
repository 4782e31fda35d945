package workloads

import (
	"context"

	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
	"github.com/drover-mesh/drover/agent/internal/custody"
	"github.com/drover-mesh/drover/agent/internal/failover"
	"github.com/drover-mesh/drover/agent/internal/feature"
	"github.com/drover-mesh/drover/agent/internal/measure"
	"github.com/drover-mesh/drover/agent/internal/mesh"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/offline"
	"github.com/drover-mesh/drover/agent/internal/pods"
	"github.com/drover-mesh/drover/agent/internal/pods/probe"
	"github.com/drover-mesh/drover/agent/internal/trust"
	"github.com/drover-mesh/drover/agent/internal/workloads/objects"
	"github.com/drover-mesh/drover/agent/internal/workloads/podapi"
	"github.com/drover-mesh/drover/agent/internal/workloads/ports"
)

// Feature holds what later features use.
type Feature struct {
	feature.Work
	Pods    *podapi.Pods
	Objects *objects.Service
}

// New builds the API for pods and objects, and the leader's controllers.
func New(
	env feature.Env, m mesh.Feature, keys trust.Feature, measured measure.Feature, keep custody.Feature, local pods.Feature,
	saved failover.Feature,
) (f Feature) {
	self := env.Node.Name
	f.Objects = &objects.Service{
		State: m.LastKnown, Proposer: m.Proposer, Reader: m.Reader, Readiness: m.Readiness, Seal: keys.Secrets.Seal, Lost: m.Gossip.Lost, Events: env.Events,
	}
	f.Pods = &podapi.Pods{
		Node: env.Node, Runtime: local.Runtime, Fence: keep.Fence, Owner: keep.Owner, Probes: local.Probes, Proposer: m.Proposer, State: m.LastKnown, Reader: m.Reader,
		Readiness: m.Readiness, Measurer: measured.Measurer, Recovery: saved.Recovery, Standbys: saved.Standbys, Supervisor: local.Supervisor, Teardown: keep.Teardown,
		Sleeper: local.Sleeper,
	}
	received := new(reports)
	nodes := Peers{
		Node: self, Client: m.Peers, PlaceHere: local.Supervisor.Place, ListHere: f.Pods.ListPods,
		Reported: func(ctx context.Context, node string, report []byte) error {
			return received.put(ctx, m.Quorum.View(), node, report)
		},
	}
	controller := &Controller{
		Node: self, State: m.Quorum, Nodes: nodes, Readiness: m.Readiness, Measurer: measured.Measurer, Events: env.Events, Log: env.LogFor("workloads"),
		Unfit: local.Supervisor.Unfit, reports: received,
	}

	f.API = []feature.Route{
		feature.Service(droverv1connect.NewWorkloadsHandler)(objects.Workloads{Objects: f.Objects}),
		feature.Service(droverv1connect.NewPortsHandler)(&ports.Service{Node: self, Reader: m.Reader, Peers: m.Peers}),
		feature.Service(droverv1connect.NewSleepingHandler)(podapi.Sleeping{Pods: f.Pods, Peers: m.Peers, Kubernetes: env.Kubernetes}),
	}
	f.PeerAPI = []feature.Route{nodes.Handler, nodes.reportHandler}
	f.CaughtUp.Run(controller.Run)
	if !env.Kubernetes {
		proposer := &cluster.Proposer{State: offline.Local{Mesh: m.LastKnown}, Log: env.Log}
		changes := newReporter(m.Quorum, nodes)
		f.CaughtUp.Run(changes.run)
		readiness := &probe.Reporter{Node: self, Proposer: proposer, ListPods: f.Pods.ListPods, Listed: changes.note, Changed: local.Changed, Log: env.Log}
		f.WithState.First(readiness.Report)
		f.WithState.Run(readiness.Run)
	}
	return f
}
