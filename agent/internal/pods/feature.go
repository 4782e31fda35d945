package pods

import (
	"context"
	"time"

	"github.com/drover-mesh/drover/agent/internal/custody"
	"github.com/drover-mesh/drover/agent/internal/driver/host"
	"github.com/drover-mesh/drover/agent/internal/feature"
	"github.com/drover-mesh/drover/agent/internal/mesh"
	"github.com/drover-mesh/drover/agent/internal/mesh/offline"
	"github.com/drover-mesh/drover/agent/internal/network"
	"github.com/drover-mesh/drover/agent/internal/network/doorbell"
	"github.com/drover-mesh/drover/agent/internal/pipeline"
	"github.com/drover-mesh/drover/agent/internal/pods/probe"
	"github.com/drover-mesh/drover/agent/internal/pods/sleeper"
	"github.com/drover-mesh/drover/agent/internal/pods/supervisor"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/telemetry"
	"github.com/drover-mesh/drover/agent/internal/transfer"
	"github.com/drover-mesh/drover/agent/internal/trust"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/internal/task"
)

// Feature holds what later features use.
type Feature struct {
	feature.Work
	Driver     *host.Driver
	Runtime    *pod.Runtime
	Probes     *probe.Manager
	Sleeper    *sleeper.Manager
	Supervisor *supervisor.Supervisor
	// Changed signals that a pod of this node, the state of a container or the result of a probe has changed.
	Changed *task.Signal
}

// New builds the supervisor, the probes and the sleeper. On a Kubernetes node they have no pods, and no loops.
func New(
	env feature.Env, runtime *pod.Runtime, driver *host.Driver, quota *storage.Quota,
	m mesh.Feature, record telemetry.Feature, keys trust.Feature, carry transfer.Feature, net network.Feature, keep custody.Feature, ends pipeline.Feature,
) (f Feature) {
	f.Driver, f.Runtime, f.Changed = driver, runtime, new(task.Signal)
	f.Probes = &probe.Manager{
		Node: env.Node.Name, Runtime: runtime, State: m.LastKnown, Owner: keep.Owner, Router: net.Router, Changed: f.Changed, Events: env.Events, Log: env.Log,
	}
	bell := &doorbell.Bell{
		Ring: func(uid string, p doorbell.Packet, sent bool) { f.Sleeper.Ring(uid, p, sent) }, Missed: func() { f.Sleeper.Missed() }, Tasks: env.Tasks,
	}
	f.Sleeper = &sleeper.Manager{
		Node: env.Node, Driver: driver, State: m.LastKnown, Proposer: m.Proposer, Readiness: m.Readiness, Owner: keep.Owner, Arriving: ends.Arrivals.Held,
		Fence: keep.Fence, Store: keep.Sleepers, Quota: quota, Bell: bell, Router: net.Router, Source: ends.Source, Target: ends.Target, Probes: f.Probes,
		Changed: f.Changed, Reach: ends.Config.Reach, Counter: record.Counters.Sleep, Events: env.Events, Log: env.LogFor("sleep"),
	}
	f.Supervisor = &supervisor.Supervisor{
		Node: env.Node, Driver: driver, Runtime: runtime, State: m.LastKnown, Fence: keep.Fence, Images: carry.Images, Owner: keep.Owner, Proposer: m.Proposer,
		Router: net.Router, Secrets: keys.Secrets, Stored: m.Records, Teardown: keep.Teardown, MemoryLost: carry.Pagers.Lost,
		Sleep: f.Sleeper, Changed: f.Changed, Events: env.Events, Log: env.Log,
	}
	if env.Kubernetes {
		return f
	}

	exits := task.Loop{
		Every: time.Second, Failed: task.LogOnce(env.Log.Warn, "cannot watch for exits, so restarts take up to a second longer; raise the fs.inotify limits"),
	}
	flushed := new(task.Signal)
	net.OnFlush(flushed.Notify)
	f.AtStart.First(f.Sleeper.DropInterrupted)
	f.WithState.Run(f.Probes.Run, f.Sleeper.Run, f.Sleeper.RunSpare,
		func(ctx context.Context) {
			repairs := task.Loop{Wake: task.On(flushed.Watch(ctx)), Failed: task.LogOnce(env.Log.Error, "no packet wakes a sleeping pod")}
			repairs.Run(ctx, func(context.Context) error { return bell.Repair() })
		},
		func(ctx context.Context) {
			exits.Run(ctx, func(ctx context.Context) error { return watchExits(ctx, runtime.ExitDir(), f.Changed) })
		},
		func(ctx context.Context) { watchOwn(ctx, m.LastKnown, env.Node.Name, f.Changed) },
		func(ctx context.Context) { f.Supervisor.Run(ctx, ends.Arrivals.Held) },
		func(ctx context.Context) { f.Supervisor.RunDiskLimits(ctx, ends.Arrivals.Held) },
		func(ctx context.Context) { f.Supervisor.RunInputs(ctx, ends.Arrivals.Held) })
	f.CaughtUp.Run(f.Sleeper.RunReports, func(ctx context.Context) {
		records := offline.Keeper{
			Node: env.Node.Name, Records: m.Records, State: m.Quorum, Inputs: runtime.Inputs, Log: env.Log,
			StoreSecrets: !env.Config.Offline.NoSecrets && !m.Self().Enrols, // with the CA key it can decrypt them itself
		}
		records.Run(ctx)
	})
	return f
}
