package controller

import (
	"context"
	"errors"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/annotation"
)

type requests struct{ api client.Client }

// NewRequests returns the [kube.Requests] of a cluster. It does not contact the API server.
func NewRequests(connection *rest.Config) (kube.Requests, error) {
	types := runtime.NewScheme()
	if err := errors.Join(corev1.AddToScheme(types), v1alpha1.AddToScheme(types)); err != nil {
		return nil, err
	}
	connection = rest.CopyConfig(connection)
	connection.Timeout = requestTimeout
	c, err := client.New(connection, client.Options{Scheme: types})
	return requests{c}, err
}

func (r requests) Pod(ctx context.Context, namespace, name string) (*corev1.Pod, error) {
	pod := &corev1.Pod{}
	return pod, r.api.Get(ctx, client.ObjectKey{Namespace: namespace, Name: name}, pod)
}

func (r requests) Create(ctx context.Context, m *v1alpha1.Migration) error {
	return r.api.Create(ctx, m, client.FieldValidation(metav1.FieldValidationStrict)) // an older definition would drop the group
}

func (r requests) Refresh(ctx context.Context, m *v1alpha1.Migration) error {
	return r.api.Get(ctx, client.ObjectKeyFromObject(m), m)
}

func (r requests) Delete(ctx context.Context, m *v1alpha1.Migration) error {
	return client.IgnoreNotFound(r.api.Delete(ctx, m))
}

func (r requests) Cordon(ctx context.Context, name string, cordoned bool) error {
	node := &corev1.Node{}
	if err := r.api.Get(ctx, client.ObjectKey{Name: name}, node); err != nil {
		return client.IgnoreNotFound(err)
	}
	patch := client.MergeFrom(node.DeepCopy())
	switch {
	case cordoned && !node.Spec.Unschedulable:
		metav1.SetMetaDataAnnotation(&node.ObjectMeta, annotation.Cordoned, "true")
	case !cordoned && metav1.HasAnnotation(node.ObjectMeta, annotation.Cordoned):
		delete(node.Annotations, annotation.Cordoned)
	default:
		return nil
	}
	node.Spec.Unschedulable = cordoned
	return r.api.Patch(ctx, node, patch)
}
