package controller

import (
	"context"
	"fmt"
	"log/slog"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/internal/kube"
)

// maxDryRuns is how many dry runs a node does at once.
const maxDryRuns = 2

// node takes the Migrations of this node's pods. It outlives its manager, and so do its moves.
type node struct {
	store
	self     v1alpha1.Place
	mesh     kube.Mesh
	log      *slog.Logger
	lifetime context.Context // of the agent
	running  sync.WaitGroup
	// A drain evicts all pods at once. They move one by one, so that the replicas of a workload never pause together.
	evictions, dryRuns chan struct{}

	mu    sync.Mutex
	moves map[types.UID]*move // by the UID of the Migration
}

func newNode(ctx context.Context, s store, self kube.Place, mesh kube.Mesh, log *slog.Logger) *node {
	return &node{
		store: s, self: v1alpha1.Place(self), mesh: mesh, log: log, lifetime: ctx,
		evictions: make(chan struct{}, 1), dryRuns: make(chan struct{}, maxDryRuns), moves: map[types.UID]*move{},
	}
}

func (n *node) addTo(mgr manager.Manager) error {
	cache := mgr.GetCache()
	migrationsOf := func(ctx context.Context, pod client.Object) (all []reconcile.Request) {
		var list v1alpha1.MigrationList
		_ = cache.List(ctx, &list, client.InNamespace(pod.GetNamespace())) // fails only while the manager stops
		for _, m := range list.Items {
			if m.Spec.Pod == pod.GetName() && m.Status.Phase == "" {
				all = append(all, reconcile.Request{NamespacedName: client.ObjectKeyFromObject(&m)})
			}
		}
		return all
	}
	// Deletions are handled per event, because only the event has the last annotations of a pod that is gone.
	deletions := predicate.Funcs{
		UpdateFunc: func(e event.UpdateEvent) bool {
			if e.ObjectNew.GetDeletionTimestamp() != nil {
				n.podDeleted(e.ObjectNew)
			}
			return e.ObjectNew.GetUID() != e.ObjectOld.GetUID()
		},
		DeleteFunc: func(e event.DeleteEvent) bool {
			n.podDeleted(e.Object)
			return false
		},
	}
	return builder.ControllerManagedBy(mgr).Named("migration").WithOptions(retries()).For(&v1alpha1.Migration{}).
		Watches(&corev1.Pod{}, handler.EnqueueRequestsFromMapFunc(migrationsOf), builder.WithPredicates(deletions)).
		Complete(reconcile.Func(func(ctx context.Context, r reconcile.Request) (reconcile.Result, error) {
			return reconcile.Result{}, ignoreStale(n.reconcile(ctx, cache, r.NamespacedName))
		}))
}

// reconcile starts, resumes or cancels the move of a Migration. The cache holds all Migrations, and only this node's pods.
func (n *node) reconcile(ctx context.Context, cache client.Reader, key client.ObjectKey) error {
	m := &v1alpha1.Migration{}
	if err := cache.Get(ctx, key, m); client.IgnoreNotFound(err) != nil {
		return err
	}
	started := false
	for _, mv := range n.current() {
		if client.ObjectKeyFromObject(mv.migration) != key {
			continue
		}
		if mv.migration.UID != m.UID || m.DeletionTimestamp != nil {
			mv.cancel(errCancelled)
		}
		started = started || mv.migration.UID == m.UID
	}
	switch {
	case started || m.Spec.Pod == "" || m.Status.Phase.Finished():
		return nil
	case m.Status.Source == n.self:
		// The cache may not know yet that the move has just ended.
		if err := n.Get(ctx, key, m); err != nil {
			return err
		}
		if m.Status.Source == n.self && !m.Status.Phase.Finished() {
			n.start(m)
		}
		return nil
	case m.Status.Phase == "" && m.DeletionTimestamp == nil:
		return n.claim(ctx, cache, m)
	}
	return nil
}

// claim takes a new Migration if its pod is on this node.
func (n *node) claim(ctx context.Context, cache client.Reader, m *v1alpha1.Migration) error {
	key, pod := client.ObjectKey{Namespace: m.Namespace, Name: m.Spec.Pod}, &corev1.Pod{}
	if err := cache.Get(ctx, key, pod); err != nil {
		return err
	}
	// The cache may still have a pod that has just been replaced on another node.
	if err := n.Get(ctx, key, pod); err != nil || pod.Spec.NodeName != n.self.Node || m.Spec.PodUID != "" && m.Spec.PodUID != pod.UID {
		return err
	}
	other, err := n.rival(ctx, m, pod)
	if err != nil {
		return err
	}
	if other != "" {
		return n.finish(ctx, m, v1alpha1.Refused, v1alpha1.ReasonAlreadyMoving, fmt.Sprintf("Migration %s is moving the pod already", other),
			fmt.Sprintf("wait for it, or run kubectl drover cancel -n %s %s", m.Namespace, other))
	}
	if err := n.setFinalizer(ctx, m, true); err != nil {
		return err
	}
	m.Status.Source, m.Status.PodUID = n.self, pod.UID
	setPhase(&m.Status, v1alpha1.Pending, v1alpha1.ReasonQueued, "waiting for its turn on "+n.self.String())
	if err := n.Status().Update(ctx, m); err != nil {
		return err
	}
	n.start(m)
	return nil
}

// rival returns the name of an unfinished Migration that moves the same pod, or "". Dry runs don't count.
func (n *node) rival(ctx context.Context, m *v1alpha1.Migration, pod *corev1.Pod) (string, error) {
	var list v1alpha1.MigrationList
	if err := n.List(ctx, &list, client.InNamespace(m.Namespace)); err != nil {
		return "", err
	}
	for _, other := range list.Items {
		active := other.Status.Phase != "" && !other.Status.Phase.Finished() && !other.Spec.DryRun
		if active && other.UID != m.UID && kube.Involves(&other, pod) {
			return other.Name, nil
		}
	}
	return "", nil
}

// start runs the move of a Migration that this node has claimed.
func (n *node) start(m *v1alpha1.Migration) {
	mv := newMove(n, m)
	if m.DeletionTimestamp != nil {
		mv.cancel(errCancelled)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.moves[m.UID] = mv
	n.running.Go(func() {
		mv.run(n.lifetime)
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.moves, m.UID)
	})
}

func (n *node) podDeleted(pod client.Object) {
	for _, mv := range n.current() {
		mv.podDeleted(pod)
	}
}

func (n *node) current() (all []*move) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, mv := range n.moves {
		all = append(all, mv)
	}
	return all
}
