package moves

import (
	"context"

	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
	"github.com/drover-mesh/drover/agent/internal/custody"
	"github.com/drover-mesh/drover/agent/internal/failover"
	"github.com/drover-mesh/drover/agent/internal/feature"
	"github.com/drover-mesh/drover/agent/internal/measure"
	"github.com/drover-mesh/drover/agent/internal/mesh"
	"github.com/drover-mesh/drover/agent/internal/moves/coldmove"
	"github.com/drover-mesh/drover/agent/internal/moves/dispatch"
	"github.com/drover-mesh/drover/agent/internal/moves/group"
	"github.com/drover-mesh/drover/agent/internal/moves/migration"
	"github.com/drover-mesh/drover/agent/internal/moves/restart"
	"github.com/drover-mesh/drover/agent/internal/pipeline"
	"github.com/drover-mesh/drover/agent/internal/pods"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/telemetry"
	"github.com/drover-mesh/drover/agent/internal/transfer"
	"github.com/drover-mesh/drover/agent/internal/transfer/memsync"
	"github.com/drover-mesh/drover/agent/internal/workloads"
	"github.com/drover-mesh/drover/internal/task"
)

// Feature holds what later features use.
type Feature struct {
	feature.Work
	Live       *migration.Manager
	Pages      *memsync.PageServer
	Cold       *coldmove.Mover
	Migrations *Migrations
	Dispatch   *dispatch.Dispatcher
	Groups     *group.Coordinator
	// Wait returns when the outgoing moves of a stopping agent have ended.
	Wait func()
}

// Kubelet is what a Kubernetes node adds. It is zero on a plain host.
type Kubelet struct {
	Steps  migration.KubernetesMoves
	Pods   dispatch.Kubelet
	Drills drillMover // nil unless the node allows drills
}

// New builds the movers.
func New(
	env feature.Env, quota *storage.Quota, kubelet Kubelet, m mesh.Feature, record telemetry.Feature, measured measure.Feature, carry transfer.Feature,
	keep custody.Feature, ends pipeline.Feature, local pods.Feature, saved failover.Feature, applied workloads.Feature,
) (f Feature) {
	n, running := env.Node, task.NewGroup(env.Tasks.Context())
	f.Wait = running.Wait
	f.Live = &migration.Manager{
		Config: ends.Config, Driver: env.Driver, State: m.Quorum, MemSync: carry.Memory, Owner: keep.Owner, Probes: local.Probes, Source: ends.Source,
		Standbys: saved.Standbys, Tasks: running, Transport: m.Transport, Kubernetes: kubelet.Steps, Observers: append(record.Observers, measured.Rates),
		Sleeper: local.Sleeper,
	}
	f.Pages = &memsync.PageServer{
		Node: n, Driver: env.Driver, State: m.Quorum, FrozenCopies: carry.FrozenCopies, Moves: f.Live, LinkRate: m.Transport.Rate, Log: env.Log,
	}
	f.Cold = &coldmove.Mover{
		Node: n, Driver: local.Driver, Idle: local.Supervisor.Idle, Files: carry.Files, Images: carry.Images, Owner: keep.Owner, Proposer: m.Proposer,
		Quota: quota, Teardown: keep.Teardown, Peers: m.Peers, Transport: m.Transport, Events: env.Events, Log: env.LogFor("migrate"),
	}
	restarts := &restart.Mover{
		Node: n, Tasks: env.Tasks, Host: restart.Hosts(n.Name, applied.Pods, m.Peers), Cold: f.Cold, View: m.Quorum.View, Events: env.Events,
		Commit: m.Proposer.Commit, Readiness: m.Readiness,
	}
	migrations := func(groups *group.Service) *Migrations {
		return &Migrations{
			Node: n, Events: env.Events, Moves: f.Live, Quorum: m.Quorum, Reader: m.Reader, Readiness: m.Readiness, Measurer: measured.Measurer,
			Kubernetes: kubelet.Drills, Restarts: restarts, Groups: groups,
		}
	}
	f.Dispatch = &dispatch.Dispatcher{
		Node: n.Name, Local: migrations(nil), Peers: m.Peers, Proposer: m.Proposer, Reader: m.Reader, Readiness: m.Readiness, Kubelet: kubelet.Pods,
	}
	f.Groups = &group.Coordinator{Dispatch: f.Dispatch, Proposer: m.Proposer}

	groups := group.Service{Coordinator: f.Groups, Readiness: m.Readiness, Measurer: measured.Measurer}
	f.Migrations = migrations(&groups)
	f.API = []feature.Route{feature.Service(droverv1connect.NewGroupsHandler)(groups)}
	f.PeerAPI = []feature.Route{feature.Service(droverv1connect.NewColdMovesHandler)(f.Cold)}
	if kubelet.Pods != nil {
		f.PeerAPI = append(f.PeerAPI, f.Dispatch.Handler)
	}
	var finish func()
	f.AtStart.First(func(context.Context) {
		finish = f.Live.Recover()
		if err := restarts.Recover(m.Reader.CaughtUp()); err != nil {
			env.Log.Error("could not read the unfinished restarts; their pods need drover pod start", "err", err)
		}
	})
	f.CaughtUp.First(func(context.Context) { finish() }) // in the background: a move whose target is lost must not hold up other pods
	f.CaughtUp.Run(f.Cold.Run, func(ctx context.Context) {
		f.Cold.RunGather(ctx, func() bool { return m.Quorum.Leader() == n.Name }, m.Readiness)
	})
	return f
}
