package kubernetes

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/internal/custody"
	"github.com/drover-mesh/drover/agent/internal/drills"
	"github.com/drover-mesh/drover/agent/internal/feature"
	"github.com/drover-mesh/drover/agent/internal/kubernetes/hometoken"
	"github.com/drover-mesh/drover/agent/internal/kubernetes/mover"
	"github.com/drover-mesh/drover/agent/internal/kubernetes/projected"
	"github.com/drover-mesh/drover/agent/internal/kubernetes/recreate"
	"github.com/drover-mesh/drover/agent/internal/kubernetes/shield"
	"github.com/drover-mesh/drover/agent/internal/measure"
	"github.com/drover-mesh/drover/agent/internal/mesh"
	"github.com/drover-mesh/drover/agent/internal/mesh/peer"
	"github.com/drover-mesh/drover/agent/internal/moves"
	"github.com/drover-mesh/drover/agent/internal/network"
	"github.com/drover-mesh/drover/agent/internal/network/policy"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/pipeline"
	"github.com/drover-mesh/drover/agent/internal/telemetry"
	"github.com/drover-mesh/drover/agent/internal/transfer"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/shim"
)

// Feature holds what later features use.
type Feature struct {
	feature.Work
	Tokens peer.TokenIssuer // nil on a plain host
}

// New builds the components behind the steps. On a plain host it builds nothing.
func New(
	env feature.Env, steps Steps, m mesh.Feature, observed telemetry.Feature, measured measure.Feature, carry transfer.Feature, net network.Feature,
	drill drills.Feature, keep custody.Feature, ends pipeline.Feature, move moves.Feature,
) (f Feature, err error) {
	d := steps.declared
	if d == nil {
		return f, nil
	}
	k, n, log := d.node, env.Node, env.LogFor("kubernetes")
	probes, err := shield.OpenShield(n.RunPath("shield.json"), shield.KubeletCgroup)
	if err != nil {
		return f, err
	}
	connections, volumes := net.Flows.Kubelet(), projected.Volumes{Driver: d.driver}
	policies := &policy.Kubelet{Node: n.Name, State: m.LastKnown, Policies: k.Policies, File: n.RunPath("policies.json"), Log: log}
	net.OnFlush(policies.Wake)
	hooks := []mover.Hook{policies, probes, connections, mover.VolumeHold{Store: shim.Dir, Dir: n.StatePath(node.KubernetesMovesDir)}}
	attachments := mover.Attachments{connections.Image(), volumes}
	recreator := &recreate.Recreator{
		Node: n, Driver: d.driver, Cluster: k.Objects, State: m.Quorum, Source: ends.Source, Target: ends.Target, FileSync: carry.Files, Router: net.Router,
		Teardown: keep.Teardown, Attachments: attachments, Reach: drill.Reach, Log: log,
	}
	d.mover = mover.Mover{
		Node: n, Self: kube.Place{Cluster: k.Cluster, Node: k.Name}, Driver: d.driver, Cluster: k.Objects, Hooks: hooks, State: m.Quorum, Proposer: m.Proposer,
		Readiness: m.Readiness, Moves: move.Live, Pagers: carry.Pagers, Router: net.Router, Transport: m.Transport, Tasks: env.Tasks,
		Arriving: ends.Arrivals.Held, Recreate: recreator.Recreate, Events: env.Events, Survey: move.Dispatch.View, Measurer: measured.Measurer, Log: log,
	}
	d.pods = mover.Kubelet{Node: n.Name, Mover: &d.mover, Proposer: m.Proposer, Tasks: env.Tasks, Requests: k.Requests, Lister: k.Lister, Rules: d.rules}
	d.destination = mover.Destination{Target: ends.Target, Node: n, Driver: d.driver, Cluster: k.Objects, State: m.Quorum, Hooks: hooks, Attachments: attachments}
	d.drillMoves = mover.DrillMoves{Kubelet: d.pods, Drill: drill.Service.Running}
	d.attachments = func(p migrate.Plan) mover.Attachments { return mover.Attachments{connections.Image().For(p), volumes} }
	tokens := hometoken.Exchange{State: m.Quorum, Self: n.Name, Transport: m.Transport, Readiness: m.Readiness, Tokens: k.Tokens}
	f.Tokens = tokens

	var finish func()
	f.AtStart.First(func(context.Context) { finish = d.mover.Recover() })
	f.AtStart.Run(func(ctx context.Context) { probes.Run(ctx, log) })
	f.WithState.Run(policies.Run, func(ctx context.Context) {
		k.Policies.Run(ctx, m.LastKnown, policies.Wake, observed.Counters.Policies.Unenforced)
	})
	f.CaughtUp.First(func(context.Context) { finish() })
	f.CaughtUp.RunOrFail(func(ctx context.Context) error { return run(ctx, k, &d.mover, tokens) })
	return f, nil
}

// run joins this node's cluster to the mesh, and runs the controllers until ctx ends.
func run(ctx context.Context, k kube.Node, mv *mover.Mover, tokens hometoken.Exchange) error {
	if err := mv.Join(ctx, k.KubernetesNode); err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { mv.Run(ctx); return nil })
	g.Go(func() error { k.Tokens.Run(ctx, k.Cluster, tokens); return nil })
	g.Go(func() error { return k.Run(ctx, mv) })
	return g.Wait()
}
