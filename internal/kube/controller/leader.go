package controller

import (
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/state"
)

const (
	// claimTimeout is how long an agent has to take a Migration. It outlasts a restart of the agent.
	claimTimeout = 2 * time.Minute
	// cancelTimeout is how long a deleted Migration waits for its agent, once the mesh has no open move for it.
	cancelTimeout = 5 * time.Minute
	// recheckEvery is how often an unfinished Migration is checked. The leader watches neither pods nor nodes.
	recheckEvery = 5 * time.Second
)

// leader does the work on Migrations that belongs to no node.
type leader struct {
	store
	cache   client.Reader // holds the Migrations
	cluster string
	mesh    kube.Mesh
	since   func() time.Time // when this agent became the leader
}

func (l *leader) addTo(mgr manager.Manager) error {
	return builder.ControllerManagedBy(mgr).Named("migration-leader").WithOptions(retries()).
		For(&v1alpha1.Migration{}).Owns(&v1alpha1.Migration{}).Complete(l)
}

// Reconcile implements [reconcile.Reconciler].
func (l *leader) Reconcile(ctx context.Context, r reconcile.Request) (reconcile.Result, error) {
	m := &v1alpha1.Migration{}
	if err := l.cache.Get(ctx, r.NamespacedName, m); err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	var err error
	again := recheckEvery
	switch {
	case m.Status.Phase.Finished():
		again, err = l.cleanUp(ctx, m)
	case m.Status.Phase == "" && m.DeletionTimestamp != nil:
		err = l.finish(ctx, m, v1alpha1.Cancelled, v1alpha1.ReasonCancelled, cancelledEarly, "")
	case m.Spec.Selector != nil:
		err = l.expand(ctx, m)
	case m.Status.Phase == "":
		err = l.checkUnclaimed(ctx, m)
	default:
		err = l.checkClaimed(ctx, m)
	}
	if err = ignoreStale(err); err != nil {
		return reconcile.Result{}, err
	}
	return reconcile.Result{RequeueAfter: again}, nil
}

// expired reports whether the timeout has passed since t. The time without a leader does not count: the other agents were
// probably down too.
func (l *leader) expired(t time.Time, timeout time.Duration) bool {
	return min(time.Since(t), time.Since(l.since())) > timeout
}

// checkUnclaimed ends a Migration that no agent will take.
func (l *leader) checkUnclaimed(ctx context.Context, m *v1alpha1.Migration) error {
	pod := &corev1.Pod{}
	err := l.Get(ctx, client.ObjectKey{Namespace: m.Namespace, Name: m.Spec.Pod}, pod)
	switch {
	case apierrors.IsNotFound(err):
		return l.finish(ctx, m, v1alpha1.Refused, v1alpha1.ReasonNotFound,
			fmt.Sprintf("there is no pod %s in namespace %s", m.Spec.Pod, m.Namespace), "kubectl get pods -n "+m.Namespace+" lists them")
	case err != nil:
		return err
	case m.Spec.PodUID != "" && m.Spec.PodUID != pod.UID:
		return l.finish(ctx, m, v1alpha1.Refused, v1alpha1.ReasonNotFound, fmt.Sprintf("pod %s has been replaced by another of the same name", pod.Name), "")
	case pod.Spec.NodeName == "":
		return l.finish(ctx, m, v1alpha1.Refused, v1alpha1.ReasonCannotMove, fmt.Sprintf("pod %s is not scheduled yet", pod.Name), "wait until it runs")
	case !l.inMesh(pod.Spec.NodeName):
		return l.finish(ctx, m, v1alpha1.Refused, v1alpha1.ReasonCannotMove,
			fmt.Sprintf("the pod's node %s has no drover agent", pod.Spec.NodeName), "check the chart's nodeSelector, and run kubectl drover doctor")
	case l.expired(m.CreationTimestamp.Time, claimTimeout):
		return l.finish(ctx, m, v1alpha1.Failed, v1alpha1.ReasonUnavailable,
			fmt.Sprintf("the agent of node %s did not answer within %v", pod.Spec.NodeName, claimTimeout), "run kubectl drover doctor")
	}
	return nil
}

// checkClaimed ends a Migration whose agent will not come back. It waits while the mesh has not decided where the pod runs.
func (l *leader) checkClaimed(ctx context.Context, m *v1alpha1.Migration) error {
	view, source := l.mesh.View(), m.Status.Source.Node
	attempt, begun := lastAttempt(view, m.MoveID())
	if begun && attempt.Phase.Open() {
		return nil
	}
	err := l.Get(ctx, client.ObjectKey{Name: source}, &corev1.Node{})
	if client.IgnoreNotFound(err) != nil {
		return err
	}
	gone := err != nil || !l.inMesh(source)
	if !gone && (m.DeletionTimestamp == nil || !l.expired(m.DeletionTimestamp.Time, cancelTimeout)) {
		return nil
	}
	if attempt.Phase == state.Done {
		setMoved(&m.Status, m, view)
		return l.finish(ctx, m, m.Status.Phase, m.Status.Reason, m.Status.Message, "")
	}
	return l.finish(ctx, m, v1alpha1.Failed, v1alpha1.ReasonUnavailable,
		fmt.Sprintf("the agent of node %s went away during the move", source), "kubectl get pods -n "+m.Namespace+" -o wide shows whether the pod runs")
}

func (l *leader) inMesh(node string) bool {
	return slices.ContainsFunc(l.mesh.View().Nodes(), func(n state.Node) bool {
		return n.Kubernetes != nil && n.Kubernetes.Cluster == l.cluster && n.Kubernetes.Name == node
	})
}

// cleanUp removes the finalizer of a finished Migration, and later the Migration. It returns when to call it again, or 0.
func (l *leader) cleanUp(ctx context.Context, m *v1alpha1.Migration) (time.Duration, error) {
	if waits, err := l.parentWaits(ctx, m); waits || err != nil {
		return statusEvery, err
	}
	if err := l.setFinalizer(ctx, m, false); err != nil || m.Spec.TTLSecondsAfterFinished == nil || m.Status.CompletionTime == nil {
		return 0, err
	}
	if left := time.Until(m.Status.CompletionTime.Add(time.Duration(*m.Spec.TTLSecondsAfterFinished) * time.Second)); left > 0 {
		return left, nil
	}
	return 0, l.Delete(ctx, m, client.Preconditions{UID: &m.UID})
}
