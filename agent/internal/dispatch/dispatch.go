// Package dispatch moves any pod of the mesh from any node, by asking the node that runs it.
package dispatch

import (
	"context"
	"net/http"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/authz"
	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/internal/task"
	"github.com/drover-mesh/drover/state"
)

const (
	// undoTimeout is how long a pod's node may take to undo a move.
	undoTimeout = 2 * time.Minute
	// cancelInterval separates the attempts to cancel a move that its node has not registered yet.
	cancelInterval = 100 * time.Millisecond
)

// Owner moves the pods of one node.
type Owner interface {
	Migrate(ctx context.Context, pod, to string, o api.MoveOptions, progress api.Progress) (api.Report, error)
	Preflight(ctx context.Context, pod, to string, o api.MoveOptions) (api.Preflight, error)
	CancelMigration(ctx context.Context, pod string) (api.Migration, error)
}

// Dispatcher starts moves for drains, groups and rebalancing. In a strict mesh it works only on servers.
type Dispatcher struct {
	Node     string
	Local    Owner
	Peers    *http.Client
	Proposer *cluster.Proposer
	Reader   *cluster.Reader
}

// View returns the state with every pod that can be moved.
func (d *Dispatcher) View(ctx context.Context) (state.View, error) {
	return d.Reader.View(ctx, "listing the movable pods")
}

// Move moves a pod to a node. If ctx ends first, it cancels the move and still waits for the outcome.
func (d *Dispatcher) Move(ctx context.Context, p state.Pod, node string, o api.MoveOptions, progress api.Progress) (api.Report, error) {
	if p.Node == d.Node {
		return d.Local.Migrate(ctx, p.Name, node, o, progress)
	}
	if err := (authz.Permits{Proposer: d.Proposer}).Move(ctx, p, node); err != nil {
		return api.Report{}, err
	}
	return moveRemote(ctx, d.owner(p), p.Name, node, o, progress)
}

// DryRun runs the preflight checks of a move, and forecasts it.
func (d *Dispatcher) DryRun(ctx context.Context, p state.Pod, node string, o api.MoveOptions) (api.Preflight, error) {
	return d.owner(p).Preflight(ctx, p.Name, node, o)
}

// Cordon closes a node to new pods, or opens it again.
func (d *Dispatcher) Cordon(ctx context.Context, node string, cordoned bool) error {
	return d.Proposer.Change(ctx, "changing the cordon of "+node, state.CordonNode{Name: node, Cordoned: cordoned})
}

func (d *Dispatcher) owner(p state.Pod) Owner {
	if p.Node == d.Node {
		return d.Local
	}
	return api.NewPeerClient(d.Peers, d.Node, p.Node)
}

// moveRemote cancels the move when ctx ends, but not the request, so that the outcome is still received.
func moveRemote(ctx context.Context, owner Owner, pod, node string, o api.MoveOptions, progress api.Progress) (api.Report, error) {
	request, ended := context.WithCancel(context.WithoutCancel(ctx))
	undone := make(chan struct{})
	unhook := context.AfterFunc(ctx, func() {
		defer close(undone)
		ctx, cancel := context.WithTimeout(request, undoTimeout)
		defer cancel()
		for {
			_, err := owner.CancelMigration(ctx, pod)
			if err == nil || api.AsError(err).Code != api.NotFound || !task.Sleep(ctx, cancelInterval) {
				return
			}
		}
	})
	report, err := owner.Migrate(request, pod, node, o, progress)
	ended()
	if !unhook() {
		<-undone
	}
	return report, err
}
