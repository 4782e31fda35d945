package failover

import (
	"context"

	"github.com/drover-mesh/drover/agent/internal/custody"
	"github.com/drover-mesh/drover/agent/internal/failover/archives"
	"github.com/drover-mesh/drover/agent/internal/failover/checkpointer"
	"github.com/drover-mesh/drover/agent/internal/failover/recovery"
	"github.com/drover-mesh/drover/agent/internal/failover/resume"
	"github.com/drover-mesh/drover/agent/internal/failover/scrub"
	"github.com/drover-mesh/drover/agent/internal/failover/standby"
	"github.com/drover-mesh/drover/agent/internal/feature"
	"github.com/drover-mesh/drover/agent/internal/measure"
	"github.com/drover-mesh/drover/agent/internal/mesh"
	"github.com/drover-mesh/drover/agent/internal/network"
	"github.com/drover-mesh/drover/agent/internal/pipeline"
	"github.com/drover-mesh/drover/agent/internal/pods"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/telemetry"
	"github.com/drover-mesh/drover/agent/internal/transfer"
)

// Feature holds what later features use.
type Feature struct {
	feature.Work
	Archives     *archives.Service
	Checkpointer *checkpointer.Checkpointer
	Standbys     *standby.Manager
	Resumer      *resume.Resumer
	Recovery     *recovery.Recovery
	Scrubber     *scrub.Scrubber
}

// New builds what saves a pod's state and what brings the pod back.
func New(
	env feature.Env, stores storage.Stores, m mesh.Feature, record telemetry.Feature, measured measure.Feature, carry transfer.Feature,
	net network.Feature, keep custody.Feature, ends pipeline.Feature, local pods.Feature,
) (f Feature) {
	n, arriving := env.Node, ends.Arrivals.Held
	f.Checkpointer = &checkpointer.Checkpointer{
		Node: n, Driver: env.Driver, State: m.Quorum, Checkpoints: stores.Checkpoints, FileSync: carry.Files, Freezer: carry.Freezer, MemSync: carry.Memory,
		Owner: keep.Owner, Probes: local.Probes, Quota: stores.Quota, Reach: ends.Config.Reach, Router: net.Router, Source: ends.Source, Log: env.Log,
	}
	f.Standbys = &standby.Manager{
		Node: n, Driver: env.Driver, State: m.Quorum, Checkpointer: f.Checkpointer, Checkpoints: stores.Checkpoints, Images: carry.Images, Owner: keep.Owner,
		Readiness: m.Readiness, Measurer: measured.Measurer, Replicas: keep.Replicas, Router: net.Router, Source: ends.Source, Transport: m.Transport,
		Events: env.Events, Log: env.LogFor("standby"),
	}
	f.Resumer = &resume.Resumer{
		Node: n, Driver: env.Driver, State: m.Quorum, Cache: stores.Cache, Checkpoints: stores.Checkpoints, FileSync: carry.Files, Images: carry.Images,
		Owner: keep.Owner, Packets: net.Packets, PageReceiver: carry.PageReceiver, Proposer: m.Proposer, Reach: ends.Config.Reach, Replicas: keep.Replicas,
		Restorer: ends.Restorer, Router: net.Router, MountTmpfs: local.Driver.MountMemoryDirs, Start: local.Supervisor.Start, Target: ends.Target,
		Teardown: keep.Teardown, Events: env.Events, Log: env.Log,
	}
	f.Recovery = &recovery.Recovery{
		Node: n, Driver: env.Driver, State: m.LastKnown, Checkpointer: f.Checkpointer, Images: carry.Images, Owner: keep.Owner, Pagers: carry.Pagers,
		Readiness: m.Readiness, Resumer: f.Resumer, Started: env.Started, Supervisor: local.Supervisor, Teardown: keep.Teardown, Events: env.Events, Log: env.Log,
	}
	f.Scrubber = &scrub.Scrubber{
		Node: n, State: m.Quorum, Cache: stores.Cache, Checkpointer: f.Checkpointer, Checkpoints: stores.Checkpoints, Layers: stores.Layers,
		Peers: carry.ImagePeers, Replicas: keep.Replicas, Log: env.Log,
	}
	f.Archives = &archives.Service{
		Node: n, Driver: env.Driver, Files: carry.Files, Owner: keep.Owner, Peers: m.Peers, Probes: local.Probes, Proposer: m.Proposer, Quota: stores.Quota,
		Reach: ends.Config.Reach, Log: env.Log,
	}
	failovers := &recovery.Failovers{
		Leader: m.Quorum, Events: env.Events, Readiness: m.Readiness, Measurer: measured.Measurer, Counter: record.Counters.Failovers, Log: env.LogFor("failover"),
	}
	stale := &recovery.StaleCopies{
		Node: n, Driver: env.Driver, State: m.Quorum, Copies: keep.Copies, Owner: keep.Owner, Peers: m.Peers, Router: net.Router, Teardown: keep.Teardown, Log: env.Log,
	}
	memoryLost := func(ctx context.Context, uid string, why error) error {
		if local.Sleeper.Gated(uid) { // it has not run, so its wake is repeated with all of its memory
			return nil
		}
		return f.Recovery.FailMemoryLost(ctx, uid, why, arriving)
	}

	f.AtStart.Run(failovers.Run, func(ctx context.Context) { carry.Pagers.Run(ctx, memoryLost) })
	if !env.Kubernetes {
		f.AtStart.First(f.Archives.RemoveDrafts)
		f.WithState.Run(func(ctx context.Context) { f.Recovery.Run(ctx, m.Reader.CaughtUp(), arriving) })
		f.CaughtUp.Run(f.Standbys.Run, f.Standbys.RunReplicas, f.Archives.Run,
			func(ctx context.Context) { f.Recovery.RunStartOver(ctx, arriving) },
			func(ctx context.Context) { stale.Run(ctx, arriving) })
	}
	return f
}
