package controller

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/state"
)

// readiness tells the mesh whether this node's moved pods are Ready, for the Services of their former clusters.
type readiness struct {
	pods client.Reader // holds this node's pods
	self kube.Place
	mesh kube.Mesh
}

func (r *readiness) addTo(mgr manager.Manager) error {
	// A Pod object is usually Ready before the mesh makes it the pod's, so changes of the mesh count too.
	meshChanges := source.Func(func(ctx context.Context, queue workqueue.TypedRateLimitingInterface[reconcile.Request]) error {
		go kube.OnChange(ctx, r.mesh, func() {
			view := r.mesh.View()
			for _, pod := range view.Pods() {
				if k := pod.Kubernetes; k != nil && placeOf(view, pod.Node) == v1alpha1.Place(r.self) {
					queue.Add(reconcile.Request{NamespacedName: client.ObjectKey{Namespace: k.Namespace, Name: k.Name}})
				}
			}
		})
		return nil
	})
	return builder.ControllerManagedBy(mgr).Named("readiness").WithOptions(retries()).For(&corev1.Pod{}).WatchesRawSource(meshChanges).Complete(r)
}

// Reconcile implements [reconcile.Reconciler].
func (r *readiness) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	pod := &corev1.Pod{}
	if err := r.pods.Get(ctx, req.NamespacedName, pod); err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	view := r.mesh.View()
	moved, ok := r.mesh.MeshPod(pod.UID)
	if !ok || moved.Kubernetes == nil || placeOf(view, moved.Node) != v1alpha1.Place(r.self) {
		return reconcile.Result{}, nil
	}
	ready := pod.DeletionTimestamp == nil && kube.PodReady(pod)
	// During a move the Pod objects come and go while the pod serves on.
	if moved.Kubernetes.Unready != ready || moved.Migration != "" && !ready && (pod.DeletionTimestamp != nil || !isSource(view, moved)) {
		return reconcile.Result{}, nil
	}
	return reconcile.Result{}, r.mesh.SetReady(ctx, pod.UID, ready)
}

// isSource reports whether a moving pod still belongs to the source of its move.
func isSource(view state.View, pod state.Pod) bool {
	g, _ := view.Migration(pod.Migration)
	return g.Source == pod.Node
}
