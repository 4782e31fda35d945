package controller

import (
	"context"
	"errors"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/internal/kube"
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
	return r.api.Create(ctx, m)
}

func (r requests) Refresh(ctx context.Context, m *v1alpha1.Migration) error {
	return r.api.Get(ctx, client.ObjectKeyFromObject(m), m)
}
