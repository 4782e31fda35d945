package migrate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/state"
)

// replacer is a [Target] that can replace the Pod object of a kubelet's pod; see [kube.Move.Replaces].
type replacer interface {
	// Replace deletes the source's Pod object, and returns when the target's can take the pod.
	Replace(ctx context.Context, p Plan) error
}

// Replaces reports whether the target has no Pod object, and so no network namespace, until pre-copy is over.
func (p Plan) Replaces() bool { return p.Kubernetes != nil && p.Kubernetes.Replaces() }

// replacePod has the target replace the Pod object, once, if the move needs that. The pod keeps running.
func (d *Departure) replacePod(ctx context.Context) error {
	if !d.plan.Replaces() || d.replaced {
		return nil
	}
	target, ok := d.target.(replacer)
	if !ok {
		return errors.New("the target can't replace a Pod object")
	}
	if err := d.awaitCopies(ctx, state.MemberCopied); err != nil { // the old object is deleted as late as possible
		return err
	}
	if err := d.spendBudgets(ctx); err != nil {
		return err
	}
	d.report(Progress{
		Step: string(d.now.Step), Node: d.plan.Target, Status: Going, Elapsed: time.Since(d.now.begun), Bytes: d.target.Sent() - d.now.sent,
		Note: "replacing the Pod object; the pod keeps running",
	})
	d.replaced = true
	return during("replacing the Pod object", target.Replace(ctx, d.plan))
}

// Replace replaces the Pod object of an incoming pod. It stops when the move ends.
func (a *Arrivals) Replace(ctx context.Context, peer, id string) error {
	x, done, err := a.receive(peer, id, io.NopCloser(nil))
	if err != nil {
		return err
	}
	defer done()
	dest, ok := a.dest.(replacer)
	if !ok || !x.plan.Replaces() {
		return x.refusal("replaces no Pod object")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(x.over, cancel)()
	a.reach(x.over, x.plan, AsTarget, "replace")
	return x.driver.operation("replace Pod", func() error { return dest.Replace(ctx, x.plan) })
}

// AwaitEnd returns when this node has nothing left to do for a move from peer.
func (a *Arrivals) AwaitEnd(ctx context.Context, peer, id string) error {
	x, err := a.find(peer, id)
	if err != nil {
		return nil //nolint:nilerr // it has ended, or never began
	}
	select {
	case <-x.ended:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// verifiedMove returns the peer's description of a Kubernetes move, with everything that the mesh knows better taken from there.
// It returns nil for a pod that no kubelet runs.
func verifiedMove(v state.View, p Plan, pod state.Pod) (*kube.Move, error) {
	source, _ := v.Node(p.Source)
	target, _ := v.Node(p.Target)
	switch {
	case pod.Kubernetes == nil && target.Kubernetes == nil:
		return nil, nil
	case pod.Kubernetes == nil:
		return nil, fmt.Errorf("%s is a Kubernetes node, which runs only the kubelet's pods", p.Target)
	case source.Kubernetes == nil || target.Kubernetes == nil:
		return nil, fmt.Errorf("pod %s can move only between Kubernetes nodes", pod.Name)
	case p.Kubernetes == nil || p.Kubernetes.Pod == nil || len(pod.Kubernetes.Clusters) == 0:
		return nil, fmt.Errorf("the move of pod %s has no Pod object", pod.Name)
	}
	m := *p.Kubernetes
	var names []string
	for _, c := range slices.Concat(m.Pod.Spec.InitContainers, m.Pod.Spec.Containers) {
		names = append(names, c.Name)
	}
	same := slices.EqualFunc(names, pod.Containers, func(name string, c state.Container) bool { return name == c.Name })
	if !same || m.Pod.Namespace != pod.Kubernetes.Namespace {
		return nil, fmt.Errorf("the Pod object does not match the mesh's record of pod %s", pod.Name)
	}
	m.ID, m.UID, m.Addr, m.Home = p.ID, pod.UID, pod.Addr, pod.Kubernetes.Home()
	m.Source = kube.Place{Cluster: source.Kubernetes.Cluster, Node: source.Kubernetes.Name}
	m.Target = kube.Place{Cluster: target.Kubernetes.Cluster, Node: target.Kubernetes.Name}
	return &m, nil
}

// awaitsAdoption reports whether the plan is a dry run for a kubelet's pod that the mesh doesn't know yet.
func (p Plan) awaitsAdoption() bool { return p.Pod.Kubernetes != nil && p.Pod.Epoch == 0 }
