package agent

import (
	"context"
	"time"

	"github.com/drover-mesh/drover/agent/internal/custody"
	"github.com/drover-mesh/drover/agent/internal/drills"
	"github.com/drover-mesh/drover/agent/internal/failover"
	"github.com/drover-mesh/drover/agent/internal/feature"
	"github.com/drover-mesh/drover/agent/internal/kubernetes"
	"github.com/drover-mesh/drover/agent/internal/measure"
	"github.com/drover-mesh/drover/agent/internal/mesh"
	"github.com/drover-mesh/drover/agent/internal/moves"
	"github.com/drover-mesh/drover/agent/internal/network"
	"github.com/drover-mesh/drover/agent/internal/pipeline"
	"github.com/drover-mesh/drover/agent/internal/placement"
	"github.com/drover-mesh/drover/agent/internal/podconfig"
	"github.com/drover-mesh/drover/agent/internal/pods"
	"github.com/drover-mesh/drover/agent/internal/server"
	"github.com/drover-mesh/drover/agent/internal/telemetry"
	"github.com/drover-mesh/drover/agent/internal/telemetry/history"
	"github.com/drover-mesh/drover/agent/internal/transfer"
	"github.com/drover-mesh/drover/agent/internal/trust"
	"github.com/drover-mesh/drover/agent/internal/workloads"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// build builds the features, each from those before it. Only the mesh's connections are active afterwards.
func (a *agent) build(ctx context.Context, tasks *task.Group) (err error) {
	env := feature.Env{
		Config: a.config, Version: a.version, Started: time.Now(), Node: a.node, Driver: a.driver, Kubernetes: a.kubernetes != nil,
		Detach: a.runtime.Apart("KillSignal=SIGKILL"), Tasks: tasks, Events: a.events, Log: a.log,
	}
	links := network.Host{Devices: a.devices, Present: a.runtime.Ready, Sandbox: a.sandbox}
	host := pipeline.Host{Stores: a.stores, Kernel: a.kernel, Backlog: &a.backlog, AwaitDeparture: a.awaitDeparture, Kubelet: a.kubelet.Pipeline}
	f := &a.features

	if f.Mesh, err = mesh.New(ctx, env, a.identity, history.Commits(a.events)); err != nil {
		return err
	}
	a.onClose(f.Mesh.Close)
	f.Telemetry = telemetry.New(env, f.Mesh, a.tracer)
	f.Trust = trust.New(env, f.Mesh)
	f.Measure = measure.New(env, a.stores, f.Mesh, a.kubelet.Topology, a.devices.Traversal)
	if f.Transfer, err = transfer.New(env, a.stores, f.Mesh, f.Trust, f.Measure); err != nil {
		return err
	}
	if f.Network, err = network.New(env, links, f.Mesh); err != nil {
		return err
	}
	a.onClose(f.Network.Close)
	if f.Drills, err = drills.New(env, f.Mesh, f.Transfer, f.Network); err != nil {
		return err
	}
	if f.Custody, err = custody.New(env, a.stores, a.hostPods, a.gated, f.Mesh, f.Transfer, f.Network); err != nil {
		return err
	}
	f.Pipeline = pipeline.New(env, host, f.Mesh, f.Telemetry, f.Transfer, f.Network, f.Drills, f.Custody)
	f.Pods = pods.New(env, a.runtime, a.hostPods, a.stores.Quota, f.Mesh, f.Telemetry, f.Trust, f.Transfer, f.Network, f.Custody, f.Pipeline)
	f.Failover = failover.New(env, a.stores, f.Mesh, f.Telemetry, f.Measure, f.Transfer, f.Network, f.Custody, f.Pipeline, f.Pods)
	f.Workloads = workloads.New(env, f.Mesh, f.Trust, f.Measure, f.Custody, f.Pods, f.Failover)
	f.Moves = moves.New(env, a.stores.Quota, a.kubelet.Moves, f.Mesh, f.Telemetry, f.Measure, f.Transfer, f.Custody, f.Pipeline, f.Pods, f.Failover, f.Workloads)
	if f.Kubernetes, err = kubernetes.New(env, a.kubelet, f.Mesh, f.Telemetry, f.Measure, f.Transfer, f.Network, f.Drills, f.Custody, f.Pipeline, f.Moves); err != nil {
		return err
	}
	f.Placement = placement.New(env, f.Mesh, f.Measure, f.Network, f.Drills, f.Custody, f.Moves)
	if a.server, err = server.New(env, a.stores, a.recentLog, f); err != nil {
		return err
	}
	a.onClose(a.server.Close)
	return nil
}

// Besides [kubernetes.Steps], these are the only calls into a feature that is built later than the caller.

func (a *agent) awaitDeparture(ctx context.Context, p state.Pod) error {
	return a.features.Moves.Live.AwaitDeparture(ctx, p)
}

func (a *agent) gated(uid string) bool {
	ends := a.features.Pipeline
	return ends.Restorer.Gated(ends.Arrivals.Of(uid)) || a.features.Failover.Resumer.Gated(uid) || a.features.Pods.Sleeper.Gated(uid)
}

func (a *agent) usesClusterDNS(uid string) bool {
	return a.features.Pods.Supervisor.UsesClusterDNS(uid)
}

func (a *agent) serviceVariables(namespace string) map[string]string {
	return podconfig.ServiceVariables(a.features.Mesh.LastKnown.View(), namespace)
}

func (a *agent) preStop(ctx context.Context, s pod.Spec, container string, hook *pod.Hook) {
	a.features.Pods.Probes.PreStop(ctx, s, container, hook)
}
