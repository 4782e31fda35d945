package server

import (
	"context"
	"net"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/custody"
	"github.com/drover-mesh/drover/agent/internal/drills"
	"github.com/drover-mesh/drover/agent/internal/failover"
	"github.com/drover-mesh/drover/agent/internal/feature"
	"github.com/drover-mesh/drover/agent/internal/kubernetes"
	"github.com/drover-mesh/drover/agent/internal/measure"
	"github.com/drover-mesh/drover/agent/internal/mesh"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/peer"
	"github.com/drover-mesh/drover/agent/internal/moves"
	"github.com/drover-mesh/drover/agent/internal/network"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/pipeline"
	"github.com/drover-mesh/drover/agent/internal/placement"
	"github.com/drover-mesh/drover/agent/internal/pods"
	"github.com/drover-mesh/drover/agent/internal/server/control"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/sys/watchdog"
	"github.com/drover-mesh/drover/agent/internal/telemetry"
	"github.com/drover-mesh/drover/agent/internal/telemetry/metrics"
	"github.com/drover-mesh/drover/agent/internal/transfer"
	"github.com/drover-mesh/drover/agent/internal/trust"
	"github.com/drover-mesh/drover/agent/internal/trust/users"
	"github.com/drover-mesh/drover/agent/internal/workloads"
	"github.com/drover-mesh/drover/agent/internal/workloads/health"
	"github.com/drover-mesh/drover/internal/support"
	"github.com/drover-mesh/drover/transport"
)

// Feature holds what the agent uses.
type Feature struct {
	feature.Work
	// Serve answers on the local socket until ctx ends.
	Serve func(ctx context.Context, socket net.Listener) error
	Close func() error
}

// Features are all that the server answers for.
type Features struct {
	Mesh       mesh.Feature
	Telemetry  telemetry.Feature
	Trust      trust.Feature
	Measure    measure.Feature
	Transfer   transfer.Feature
	Network    network.Feature
	Drills     drills.Feature
	Custody    custody.Feature
	Pipeline   pipeline.Feature
	Pods       pods.Feature
	Failover   failover.Feature
	Workloads  workloads.Feature
	Moves      moves.Feature
	Kubernetes kubernetes.Feature
	Placement  placement.Feature
}

// Work returns the work of all features, in the order in which they are built.
func (all *Features) Work() feature.Work {
	return feature.Merge(
		all.Mesh.Work, all.Telemetry.Work, all.Trust.Work, all.Measure.Work, all.Transfer.Work, all.Network.Work, all.Drills.Work, all.Custody.Work,
		all.Pipeline.Work, all.Pods.Work, all.Failover.Work, all.Workloads.Work, all.Moves.Work, all.Kubernetes.Work, all.Placement.Work,
	)
}

// New mounts the routes of all features behind the guard, and binds the port for metrics. recent is the log for support bundles.
func New(env feature.Env, stores storage.Stores, recent *support.Log, all *Features) (f Feature, err error) {
	m := all.Mesh
	alive := watchdog.StatusCheck(env.Config.Socket)
	checker := &health.Checker{State: m.Quorum, Lost: m.Gossip.Lost, Catalog: all.Network.Catalog}
	s := &Server{
		Node: env.Node, Quorum: m.Quorum, LastKnown: m.LastKnown, Reader: m.Reader, Proposer: m.Proposer, Members: m.Members, Transport: m.Transport,
		Peers: m.Peers, Trust: m.Trust, Audit: m.Audit, RunningDrill: all.Drills.Service.Running, Backend: newBackend(env, stores, recent, all, checker), Log: env.Log,
	}
	forUsers, forNodes := s.mount(all.Work())
	if err := checkMounted(forNodes, env.Kubernetes); err != nil {
		return f, err
	}
	scrapes, err := metrics.Open(env.Config, env.Version, all.Telemetry.Counters, metrics.Sources{
		Quorum: m.Quorum, Gossip: m.Gossip, Transport: m.Transport, Router: all.Network.Router, Pods: all.Workloads.Pods, Fence: all.Custody.Fence,
		Store: stores.Quota, BGP: all.Network.BGP, Paths: all.Network.Paths, CaughtUp: m.Reader.CaughtUp(), Alive: alive,
		Unhealthy: func() map[string][]api.UnhealthyObject { return checker.Report().Unhealthy },
	}, env.LogFor("metrics"))
	if err != nil {
		return f, err
	}
	sessions := &users.Sessions{Node: env.Node.Name, State: m.Quorum, Handler: forUsers, Audit: m.Audit, Log: env.Log}
	streams := peer.Server{
		Arrivals: all.Pipeline.Arrivals, Layers: stores.Layers, Pages: all.Moves.Pages, Standbys: all.Failover.Standbys, Uploads: peer.NewUploads(),
		Secrets: all.Trust.Secrets, Tokens: all.Kubernetes.Tokens, Cold: all.Moves.Cold, Admit: m.Guard.PeerRequest, Log: env.LogFor("migrate"),
		Packets:  peer.Returner{Node: env.Node.Name, State: m.Quorum, Take: all.Network.Router.HandBack},
		Prepared: cluster.Leadership{Quorum: m.Quorum, RTT: m.Transport.RTT, Log: env.LogFor("quorum")}.Request,
		Freezing: s.expediteConsensus,
	}

	f.Close = scrapes.Close
	f.Serve = func(ctx context.Context, socket net.Listener) error {
		return api.Serve(ctx, socket, scrapes.Beside(s.withStateAge(forUsers)), env.Log)
	}
	f.AtStart.First(func(ctx context.Context) {
		m.Transport.HandleUsers(func(conn *transport.UserSession) { sessions.Serve(ctx, conn) })
	})
	f.AtStart.Run(func(ctx context.Context) { watchdog.Run(ctx, alive, env.LogFor("watchdog")) })
	f.AtStart.RunOrFail(scrapes.Run)
	f.AtStart.RunOrFail(func(ctx context.Context) error {
		return api.Serve(ctx, m.Transport.Listener(transport.API), forNodes, env.Log)
	})
	for _, kind := range []transport.Kind{transport.Move, transport.Bulk, transport.Wide} {
		f.AtStart.RunOrFail(func(ctx context.Context) error { return streams.Serve(ctx, m.Transport.Listener(kind)) })
	}
	return f, nil
}

// newBackend joins the services that [api.NewHandler] mounts, because it forwards their requests between nodes.
func newBackend(env feature.Env, stores storage.Stores, recent *support.Log, all *Features, checker *health.Checker) control.Backend {
	n, m, podAPI, migrations := env.Node, all.Mesh, all.Workloads.Pods, all.Moves.Migrations
	nodes := &control.Nodes{
		Node: n, Drainer: all.Placement.Drainer, Gossip: m.Gossip, Migrations: migrations, Pods: podAPI, Proposer: m.Proposer, Quorum: m.Quorum, State: m.LastKnown,
		Reachable: all.Mesh.Reachable, Reader: m.Reader, Readiness: m.Readiness, Measurer: all.Measure.Measurer, Transport: m.Transport,
	}
	return control.Backend{
		Nodes: nodes, Pods: podAPI, Migrations: migrations, Drainer: all.Placement.Drainer, Scrubber: all.Failover.Scrubber, Meter: all.Measure.Meter,
		History: all.Telemetry.History, Drills: all.Drills.Service, Objects: all.Workloads.Objects, Networks: all.Workloads.Objects,

		Archives:   all.Failover.Archives,
		Containers: &control.Containers{Runtime: all.Pods.Runtime, Owner: all.Custody.Owner, Proposer: m.Proposer, Reader: m.Reader, Wake: all.Pods.Sleeper.Wake},
		Images:     &control.Images{Node: n, Images: all.Transfer.Images, Layers: stores.Layers, Quorum: m.Quorum},
		Volumes:    &control.Volumes{Node: n, Cache: stores.Cache, Proposer: m.Proposer, Quota: stores.Quota, Reader: m.Reader},
		Enrolment:  &control.Enrolment{Config: env.Config, Quorum: m.Quorum, Reader: m.Reader, Transport: m.Transport},
		Checkpoints: &control.Checkpoints{
			Node: n, Checkpointer: all.Failover.Checkpointer, Checkpoints: stores.Checkpoints, Images: all.Transfer.Images, ImagePeers: all.Transfer.ImagePeers,
			Peers: m.Peers, Pods: podAPI, Quota: stores.Quota, Reader: m.Reader, Resumer: all.Failover.Resumer, State: m.LastKnown, Supervisor: all.Pods.Supervisor,
		},
		Mesh: &control.Mesh{
			Config: env.Config, Migrations: migrations, Nodes: nodes, Pods: podAPI, Quorum: m.Quorum, State: m.LastKnown, Transport: m.Transport,
			Router: all.Network.Router, Started: env.Started, Version: env.Version, RunningDrill: all.Drills.Service.Running, Health: checker.Report,
			BGPSessions: all.Network.BGP.Sessions, NetworkProblems: all.Network.Problems, BackupProblem: m.Backups.Problem, ClockOffsets: m.Gossip.ClockOffsets,
		},
		Collector: &support.Collector{
			Host: support.Host{Config: env.Config, Drover: node.SameVersion(), Kubernetes: env.Kubernetes}, Recent: recent, View: m.Quorum.View,
		},
	}
}
