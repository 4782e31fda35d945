package sleep

import (
	"context"

	"github.com/drover-mesh/drover/agent/internal/custody"
	"github.com/drover-mesh/drover/agent/internal/feature"
	"github.com/drover-mesh/drover/agent/internal/mesh"
	"github.com/drover-mesh/drover/agent/internal/network"
	"github.com/drover-mesh/drover/agent/internal/network/doorbell"
	"github.com/drover-mesh/drover/agent/internal/pipeline"
	"github.com/drover-mesh/drover/agent/internal/pods"
	"github.com/drover-mesh/drover/agent/internal/sleep/sleeper"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/telemetry"
	"github.com/drover-mesh/drover/internal/task"
)

// Feature holds what later features use.
type Feature struct {
	feature.Work
	Sleeper *sleeper.Manager
}

// New builds what puts pods to sleep, and tells the supervisor of it. On a Kubernetes node it has no pods, and no loops.
func New(
	env feature.Env, quota *storage.Quota, m mesh.Feature, record telemetry.Feature, net network.Feature, keep custody.Feature, ends pipeline.Feature,
	local pods.Feature,
) (f Feature) {
	s := &sleeper.Manager{
		Node: env.Node, Driver: local.Driver, State: m.LastKnown, Proposer: m.Proposer, Readiness: m.Readiness, Owner: keep.Owner, Arriving: ends.Arrivals.Held,
		Fence: keep.Fence, Store: keep.Sleepers, Quota: quota, Router: net.Router, Source: ends.Source, Target: ends.Target, Probes: local.Probes,
		Changed: local.Changed, Reach: ends.Config.Reach, Counter: record.Counters.Sleep, Events: env.Events, Log: env.LogFor("sleep"),
	}
	s.Bell = &doorbell.Bell{Ring: s.Ring, Missed: s.Missed, Tasks: env.Tasks}
	f.Sleeper, local.Supervisor.Sleep = s, s
	if env.Kubernetes {
		return f
	}
	flushed := new(task.Signal)
	net.OnFlush(flushed.Notify)
	f.AtStart.First(s.DropInterrupted)
	f.WithState.Run(s.Run, func(ctx context.Context) {
		repairs := task.Loop{Wake: task.On(flushed.Watch(ctx)), Failed: task.LogOnce(s.Log.Error, "no packet wakes a sleeping pod")}
		repairs.Run(ctx, func(context.Context) error { return s.Bell.Repair() })
	})
	f.CaughtUp.Run(s.RunReports)
	return f
}
