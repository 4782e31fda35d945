// Package endpoints keeps a moved pod behind the Services of the clusters that it has left. The pod has no Pod object there, so
// this package writes the EndpointSlices that Kubernetes would.
package endpoints

import (
	"context"
	"errors"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"

	"github.com/drover-mesh/drover/internal/kube"
)

// ManagedBy is the value of the label endpointslice.kubernetes.io/managed-by on drover's EndpointSlices.
const ManagedBy = "drover.dev"

// Selector matches the EndpointSlices of this package.
func Selector() labels.Selector {
	return labels.SelectorFromSet(labels.Set{discoveryv1.LabelManagedBy: ManagedBy})
}

// reconciler keeps the EndpointSlices of one namespace at a time. A request's name is that of the namespace.
type reconciler struct {
	cache   client.Reader
	api     client.Client
	cluster string
	mesh    kube.Viewer
}

// AddTo adds the controller to the leader's manager.
func AddTo(mgr manager.Manager, options controller.Options, api client.Client, cluster string, mesh kube.Viewer) error {
	request := func(namespace string) reconcile.Request {
		return reconcile.Request{NamespacedName: client.ObjectKey{Name: namespace}}
	}
	byNamespace := handler.EnqueueRequestsFromMapFunc(func(_ context.Context, o client.Object) []reconcile.Request {
		return []reconcile.Request{request(o.GetNamespace())}
	})
	meshChanges := source.Func(func(ctx context.Context, queue workqueue.TypedRateLimitingInterface[reconcile.Request]) error {
		previous := mesh.View() // has the pods that have ended since
		go kube.OnChange(ctx, mesh, func() {
			view := mesh.View()
			for _, pod := range append(previous.Pods(), view.Pods()...) {
				if pod.Kubernetes != nil {
					queue.Add(request(pod.Kubernetes.Namespace))
				}
			}
			previous = view
		})
		return nil
	})
	return builder.ControllerManagedBy(mgr).Named("endpoints").WithOptions(options).For(&corev1.Namespace{}).
		Watches(&corev1.Service{}, byNamespace).Watches(&discoveryv1.EndpointSlice{}, byNamespace).WatchesRawSource(meshChanges).
		Complete(&reconciler{cache: mgr.GetCache(), api: api, cluster: cluster, mesh: mesh})
}

// Reconcile implements [reconcile.Reconciler].
func (r *reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	var namespace corev1.Namespace
	if err := r.cache.Get(ctx, req.NamespacedName, &namespace); err != nil || namespace.DeletionTimestamp != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	var services corev1.ServiceList
	var existing discoveryv1.EndpointSliceList
	in := client.InNamespace(namespace.Name)
	if err := errors.Join(r.cache.List(ctx, &services, in), r.cache.List(ctx, &existing, in, client.MatchingLabelsSelector{Selector: Selector()})); err != nil {
		return reconcile.Result{}, err
	}
	wanted := slicesFor(r.mesh.View(), r.cluster, &namespace, services.Items)
	var errs []error
	var result reconcile.Result
	for _, have := range existing.Items {
		want, ok := wanted[have.Name]
		delete(wanted, have.Name)
		switch {
		case !ok:
			waits, err := r.awaitsKubernetes(ctx, &have, services.Items)
			if waits {
				result.RequeueAfter = handOverPoll
			} else if err == nil {
				err = client.IgnoreNotFound(r.api.Delete(ctx, &have))
			}
			errs = append(errs, err)
		case !equality.Semantic.DeepEqual(have.Endpoints, want.Endpoints) || !equality.Semantic.DeepEqual(have.Ports, want.Ports):
			have.Endpoints, have.Ports = want.Endpoints, want.Ports
			errs = append(errs, r.api.Update(ctx, &have))
		}
	}
	for _, want := range wanted {
		errs = append(errs, client.IgnoreAlreadyExists(r.api.Create(ctx, want)))
	}
	return result, errors.Join(errs...)
}
