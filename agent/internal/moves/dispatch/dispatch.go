// Package dispatch moves any pod of the mesh from any node, by asking the node that runs it.
package dispatch

import (
	"context"
	"net/http"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/authz"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

const (
	// undoTimeout is how long a pod's node may take to undo a move.
	undoTimeout = 2 * time.Minute
	// cancelInterval separates the attempts to cancel a move that its node has not registered yet.
	cancelInterval = 100 * time.Millisecond
)

// Dispatcher starts moves for drains, groups and rebalancing. In a strict mesh it works only on servers.
type Dispatcher struct {
	Node      string
	Local     api.Mover
	Peers     *http.Client
	Proposer  *cluster.Proposer
	Reader    *cluster.Reader
	Readiness func() cluster.Readiness
	// Kubelet is nil on a plain host.
	Kubelet Kubelet

	crossings crossings
}

// View returns the state with every pod that can be moved. Kubernetes nodes are asked for theirs, see [state.View.WithInventories].
func (d *Dispatcher) View(ctx context.Context) (state.View, error) {
	v, err := d.Reader.View(ctx, "listing the movable pods")
	if err != nil {
		return v, err
	}
	return d.WithKubelets(ctx, v), nil
}

// WithKubelets adds the Kubernetes nodes' inventories to a view.
func (d *Dispatcher) WithKubelets(ctx context.Context, v state.View) state.View {
	return v.WithInventories(d.inventories(ctx, v))
}

// Move moves a pod to a node. If ctx ends first, it cancels the move and still waits for the outcome.
func (d *Dispatcher) Move(ctx context.Context, p state.Pod, node string, o api.MoveOptions, progress api.Progress) (api.Report, error) {
	v := d.Proposer.View()
	from, _ := v.Node(p.Node)
	to, _ := v.Node(node)
	if from.Kubernetes != nil && to.Kubernetes != nil && from.Kubernetes.Cluster != to.Kubernetes.Cluster && statefulSetOf(p) != "" {
		return d.crossings.run(ctx, p, o.Group != "", func() (api.Report, error) { return d.move(ctx, p, node, o, progress) })
	}
	return d.move(ctx, p, node, o, progress)
}

func (d *Dispatcher) move(ctx context.Context, p state.Pod, node string, o api.MoveOptions, progress api.Progress) (api.Report, error) {
	if p.Node == d.Node {
		return d.owner(p).Migrate(ctx, p.Name, node, o, progress)
	}
	if p.Kubernetes == nil { // a Kubernetes node needs no permit
		if err := (authz.Permits{Proposer: d.Proposer}).Move(ctx, p, node); err != nil {
			return api.Report{}, err
		}
	}
	report, err := moveRemote(ctx, d.owner(p), p.Name, node, o, progress)
	if err == nil {
		d.Proposer.CatchUp(ctx)
	}
	return report, err
}

// DryRun runs the preflight checks of a move, and forecasts it.
func (d *Dispatcher) DryRun(ctx context.Context, p state.Pod, node string, o api.MoveOptions) (api.Preflight, error) {
	return d.owner(p).Preflight(ctx, p.Name, node, o)
}

// Cordon closes a node to new pods, or opens it again. That includes its Node object, if it has one.
func (d *Dispatcher) Cordon(ctx context.Context, node string, cordoned bool) error {
	err := d.Proposer.Change(ctx, "changing the cordon of "+node, state.CordonNode{Name: node, Cordoned: cordoned})
	v := d.Proposer.View()
	if n, _ := v.Node(node); err == nil && n.Kubernetes != nil && v.FeatureLevel() >= state.LevelPlacement {
		return d.cordonKubelet(ctx, v, n, cordoned)
	}
	return err
}

func (d *Dispatcher) owner(p state.Pod) api.Mover {
	switch here := p.Node == d.Node; {
	case here && d.Kubelet != nil:
		return d.Kubelet
	case here:
		return d.Local
	case p.Kubernetes != nil:
		return api.NewKubeletMover(d.Peers, d.Node, p.Node)
	}
	return api.NewPeerClient(d.Peers, d.Node, p.Node)
}

// moveRemote cancels the move when ctx ends, but not the request, so that the outcome is still received. It gives up on a
// node that does not answer the cancellation.
func moveRemote(ctx context.Context, owner api.Mover, pod, node string, o api.MoveOptions, progress api.Progress) (api.Report, error) {
	request, ended := context.WithCancel(context.WithoutCancel(ctx))
	undone := make(chan struct{})
	unhook := context.AfterFunc(ctx, func() {
		defer close(undone)
		ctx, cancel := context.WithTimeout(request, undoTimeout)
		defer cancel()
		for {
			_, err := owner.CancelMigration(ctx, pod)
			if err == nil || api.AsError(err).Code != api.NotFound || !task.Sleep(ctx, cancelInterval) {
				break
			}
		}
		if ctx.Err() != nil {
			ended()
		}
	})
	report, err := owner.Migrate(request, pod, node, o, progress)
	if err != nil && request.Err() != nil {
		err = api.Errorf(api.Unavailable, "cancelling the move of "+pod, "its node has not answered within %s, so the outcome is unknown", undoTimeout).
			WithCure("see drover migration ls")
	}
	ended()
	if !unhook() {
		<-undone
	}
	return report, err
}
