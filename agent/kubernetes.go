package agent

import (
	"context"
	"log/slog"

	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/driver/kubelet"
	"github.com/drover-mesh/drover/agent/internal/kubernetes/hometoken"
	"github.com/drover-mesh/drover/agent/internal/kubernetes/mover"
	"github.com/drover-mesh/drover/agent/internal/kubernetes/projected"
	"github.com/drover-mesh/drover/agent/internal/kubernetes/recreate"
	"github.com/drover-mesh/drover/agent/internal/kubernetes/shield"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/pipeline/source"
	"github.com/drover-mesh/drover/agent/internal/pipeline/target"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/internal/task"
)

// RunOnKubernetes is [Run] for a node of a Kubernetes cluster. It moves the kubelet's pods, and runs none of its own. If the mesh
// refuses the cluster, the error is an api.Error with the code FailedPrecondition.
func RunOnKubernetes(ctx context.Context, config configs.Config, version string, log *slog.Logger, node kube.Node) error {
	return (&agent{config: config, version: version, log: log, kubernetes: &node}).run(ctx)
}

// openDriver returns the driver for this kind of node.
func (a *agent) openDriver(hostPods driver.Driver) (_ driver.Driver, err error) {
	if a.kubernetes == nil {
		return hostPods, nil
	}
	if a.kubelet, err = kubelet.New(shim.Dir, a.logFor("kubelet")); err != nil {
		return nil, err
	}
	a.kubelet.Detach, a.router.Sandbox = a.runtime.Apart(), a.kubelet.Sandbox
	return a.kubelet, nil
}

// wireKubernetes adds the Kubernetes steps to both ends of a move.
func (a *agent) wireKubernetes(p *parts, from *source.Source, to *target.Target, tasks *task.Group) error {
	k, log := a.kubernetes, a.logFor("kubernetes")
	probes, err := shield.OpenShield(a.node.RunPath("shield.json"), shield.KubeletCgroup)
	if err != nil {
		return err
	}
	tasks.Go(func(ctx context.Context) { probes.Run(ctx, log) })
	p.topology.Traffic.KubeletSockets = shield.KubeletSockets
	connections := from.Flows.Kubelet()
	hooks := []mover.Hook{probes, connections, mover.VolumeHold{Store: shim.Dir, Dir: a.node.StatePath(node.KubernetesMovesDir)}}
	volumes := projected.Volumes{Driver: a.kubelet}
	attachments := mover.Attachments{connections.Image(), volumes}
	recreator := &recreate.Recreator{
		Driver: a.kubelet, Cluster: k.Objects, State: a.quorum, Source: from, Target: to, Attachments: attachments, Reach: p.moves.Config.Reach, Log: log,
	}
	p.mover = &mover.Mover{
		Node: a.node, Self: kube.Place{Cluster: k.Cluster, Node: k.Name}, Driver: a.kubelet, Cluster: k.Objects, Hooks: hooks, State: a.quorum,
		Proposer: p.proposer, Readiness: a.links.Members.Readiness, Moves: p.moves, Pagers: p.pagers, Router: a.router, Transport: a.links.Transport,
		Tasks: tasks, Arriving: nil, Recreate: recreator.Recreate, Events: a.events, Survey: p.backend.Drainer.Dispatch.View, Measurer: a.links.Measurer, Log: log,
	}
	p.target = &mover.Destination{
		Target: to, Node: a.node, Driver: a.kubelet, Cluster: k.Objects, State: a.quorum, Hooks: hooks, Attachments: attachments,
	}
	p.moves.Kubernetes = p.mover
	from.Attach = func(ctx context.Context, plan migrate.Plan, dir string) ([]string, error) {
		return mover.Attachments{connections.Image().For(plan), volumes}.Save(ctx, plan, dir)
	}
	pods := mover.Kubelet{Mover: p.mover, Requests: k.Requests, Lister: k.Lister, Rules: pod.PlacementOf}
	p.backend.Drainer.Dispatch.Kubelet, p.topology.Unadopted = pods, pods.Unadopted
	if a.config.Drills.Enabled {
		p.backend.Migrations.Kubernetes = &mover.DrillMoves{Kubelet: pods, Drill: p.drills.Running}
	}
	return nil
}

// recoverMoves registers the outgoing moves of the previous agent. finish starts to finish them.
func (p *parts) recoverMoves(arriving func(uid string) bool) (finish func()) {
	finishMoves := p.moves.Recover()
	if p.mover == nil {
		return finishMoves
	}
	p.mover.Arriving = arriving
	finishCleanUp := p.mover.Recover()
	return func() { finishMoves(); finishCleanUp() }
}

// runKubernetes joins this node's cluster to the mesh, and runs the controllers until ctx ends.
func (a *agent) runKubernetes(ctx context.Context, mover *mover.Mover) error {
	if err := mover.Join(ctx, a.kubernetes.KubernetesNode); err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { mover.Run(ctx); return nil })
	g.Go(func() error { a.kubernetes.Tokens.Run(ctx, a.kubernetes.Cluster, a.tokenExchange()); return nil })
	g.Go(func() error { return a.kubernetes.Run(ctx, mover) })
	return g.Wait()
}

func (a *agent) tokenExchange() hometoken.Exchange {
	return hometoken.Exchange{State: a.quorum, Self: a.node.Name, Transport: a.links.Transport, Readiness: a.links.Members.Readiness, Tokens: a.kubernetes.Tokens}
}
