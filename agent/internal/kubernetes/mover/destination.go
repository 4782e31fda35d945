package mover

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"sync"

	"golang.org/x/sync/singleflight"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/state"
)

// Target is the target's side of any move.
type Target interface {
	migrate.Destination
	AwaitDeparture(ctx context.Context, p state.Pod) error
	// PrepareLate does what Prepare has left out for a pod without a network namespace.
	PrepareLate(ctx context.Context, p migrate.Plan) error
}

// Destination is a Kubernetes node as the target of a move.
type Destination struct {
	Target
	Node        *node.Node
	Driver      podDriver
	Cluster     kube.Target
	State       cluster.State
	Hooks       []Hook
	Attachments Attachments

	replacing singleflight.Group // a request that is repeated after a broken link joins the first
}

// Check implements [migrate.Destination].
func (d *Destination) Check(ctx context.Context, p migrate.Plan, f migrate.Facts) (migrate.Offer, error) {
	if p.Kubernetes == nil { // the mesh doesn't know yet that this is a Kubernetes node
		return migrate.Offer{}, errors.New(d.Node.Name + " is a Kubernetes node, which runs only the kubelet's pods")
	}
	found, err := d.Cluster.Check(ctx, *p.Kubernetes)
	if err != nil {
		return migrate.Offer{}, err
	}
	if len(found.Refusals) > 0 { // nothing else may look at a description that the cluster has rejected
		return migrate.Offer{Cgroups: true, Confines: true, Restarts: true, Preserves: f.Host.Preserves, Refusals: refusalsOf(d.Node.Name, found)}, nil
	}
	more, err := checkHooks(ctx, d.Hooks, *p.Kubernetes, migrate.AsTarget)
	if err != nil {
		return migrate.Offer{}, err
	}
	found.Add(more)
	offer, err := d.Target.Check(ctx, p, f)
	offer.Restarts = true
	offer.Refusals, offer.Warnings = append(offer.Refusals, refusalsOf(d.Node.Name, found)...), append(offer.Warnings, found.Warnings...)
	return offer, err
}

// Prepare implements [migrate.Destination].
func (d *Destination) Prepare(ctx context.Context, p migrate.Plan) error {
	if p.Kubernetes == nil {
		return errors.New("the move has no Pod object")
	}
	m := *p.Kubernetes
	if err := d.Target.AwaitDeparture(ctx, p.Pod); err != nil {
		return err
	}
	// Check again: preflight may have seen another description, since nothing ties it to this request.
	found, err := d.Cluster.Check(ctx, m)
	if err != nil {
		return err
	}
	if len(found.Refusals) > 0 {
		return &migrate.RefusedError{Target: p.Target, Refusals: refusalsOf(d.Node.Name, found)}
	}
	if err := d.Driver.Expect(m); err != nil {
		return err
	}
	if err := d.Driver.Assign(m); err != nil {
		return err
	}
	if err := beginHooks(ctx, d.Hooks, m, migrate.AsTarget); err != nil {
		return err
	}
	if err := d.Cluster.Prepare(ctx, m); err != nil {
		return err
	}
	if !m.Replaces() {
		if err := d.create(ctx, m); err != nil {
			return err
		}
	}
	return d.Target.Prepare(ctx, p)
}

// create creates the Pod object and waits for its placeholders. That can take minutes, and the pipeline never interrupts Prepare,
// so create stops by itself when the move is aborted.
func (d *Destination) create(ctx context.Context, m kube.Move) error {
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watching.Go(func() {
		for changes := d.State.Watch(ctx); ctx.Err() == nil; {
			if known, ok := d.State.View().Migration(m.ID); ok && !known.Phase.Open() {
				cancel()
			}
			select {
			case <-changes:
			case <-ctx.Done():
			}
		}
	})
	if err := d.Cluster.Create(ctx, m); err != nil {
		return err
	}
	return d.Driver.Await(ctx, m)
}

// Replace deletes the source's Pod object, and prepares the target's.
func (d *Destination) Replace(ctx context.Context, p migrate.Plan) error {
	_, err, _ := d.replacing.Do(p.ID, func() (any, error) {
		if err := d.create(ctx, *p.Kubernetes); err != nil {
			return nil, err
		}
		return nil, d.Target.PrepareLate(ctx, p)
	})
	return err
}

// Restore implements [migrate.Destination].
func (d *Destination) Restore(ctx context.Context, p migrate.Plan) (migrate.Restore, error) {
	if d.Driver.Disturbed(p.Pod.UID) {
		return nil, errDisturbed
	}
	if err := d.Attachments.Load(ctx, *p.Kubernetes, filepath.Join(d.Node.MoveDir(p.ID), "images")); err != nil {
		return nil, err
	}
	r, err := d.Target.Restore(ctx, p)
	if err != nil {
		return nil, err
	}
	return guardedRestore{r, func() bool { return d.Driver.Disturbed(p.Pod.UID) }}, nil
}

var errDisturbed = errors.New("the kubelet is stopping the new pod: it was deleted or evicted")

// guardedRestore gives a pod back to its source rather than resume it in a Pod object that is about to go.
type guardedRestore struct {
	migrate.Restore
	disturbed func() bool
}

// Resume implements [migrate.Restore].
func (r guardedRestore) Resume(ctx context.Context) error {
	if r.disturbed() {
		return errDisturbed
	}
	return r.Restore.Resume(ctx)
}

// Forget implements [migrate.Destination]. The pod runs here, and the mesh has completed the move.
func (d *Destination) Forget(ctx context.Context, p migrate.Plan) error {
	m := *p.Kubernetes
	if p.Terms.Restart {
		if err := d.Driver.KillRestored(m.UID); err != nil {
			return err
		}
	}
	// The pod is an ordinary one from here on, even if the API server is unreachable.
	if err := errors.Join(d.Driver.Unprotect(m.UID), d.Attachments.Finish(ctx, m), finishHooks(ctx, d.Hooks, m, migrate.AsTarget, true)); err != nil {
		return err
	}
	described := *p.Pod.Kubernetes
	described.Name = m.TargetName
	if !slices.Contains(described.Clusters, m.Target.Cluster) {
		described.Clusters = append(slices.Clone(described.Clusters), m.Target.Cluster)
	}
	// A refusal means that the pod has ended since.
	if _, err := d.State.Propose(ctx, state.DescribePod{UID: m.UID, Epoch: p.Epoch(), Kubernetes: described}); err != nil {
		return err
	}
	if err := d.Cluster.Activate(ctx, m); err != nil {
		return err
	}
	return d.Target.Forget(ctx, p)
}

// Discard implements [migrate.Destination].
func (d *Destination) Discard(ctx context.Context, p migrate.Plan) error {
	return d.undo(ctx, p, d.Target.Discard)
}

// Destroy implements [migrate.Destination].
func (d *Destination) Destroy(ctx context.Context, p migrate.Plan) error {
	return d.undo(ctx, p, d.Target.Destroy)
}

// undo cleans up this node first: the source waits for the packets that are held here, and the API server may be unreachable.
func (d *Destination) undo(ctx context.Context, p migrate.Plan, local func(context.Context, migrate.Plan) error) error {
	if err := local(ctx, p); err != nil || p.Kubernetes == nil {
		return err
	}
	if err := d.Cluster.Discard(ctx, *p.Kubernetes); err != nil {
		return err
	}
	return finishHooks(ctx, d.Hooks, *p.Kubernetes, migrate.AsTarget, false)
}

func refusalsOf(node string, found kube.Findings) (all []migrate.Refusal) {
	for _, r := range found.Refusals {
		all = append(all, migrate.Refusal{Node: node, Reason: r.Reason, Cure: r.Fix})
	}
	return all
}

func checkHooks(ctx context.Context, hooks []Hook, m kube.Move, end migrate.Role) (all kube.Findings, err error) {
	for _, h := range hooks {
		found, err := h.Check(ctx, m, end)
		if err != nil {
			return all, err
		}
		all.Add(found)
	}
	return all, nil
}

func beginHooks(ctx context.Context, hooks []Hook, m kube.Move, end migrate.Role) error {
	for _, h := range hooks {
		if err := h.Begin(ctx, m, end); err != nil {
			return err
		}
	}
	return nil
}

func finishHooks(ctx context.Context, hooks []Hook, m kube.Move, end migrate.Role, moved bool) (err error) {
	for _, h := range hooks {
		err = errors.Join(err, h.Finish(ctx, m, end, moved))
	}
	return err
}
