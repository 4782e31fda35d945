package endpoints

import (
	"context"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/state"
)

// handOverPoll is how often Kubernetes' slices are read while one of drover's waits for them. The cache holds only drover's.
const handOverPoll = time.Second

// awaitsKubernetes reports whether a slice is for a Ready Pod of this cluster that Kubernetes has yet to list. Without the slice, the
// Service would refuse connections for as long as the controller manager lags.
func (r *reconciler) awaitsKubernetes(ctx context.Context, slice *discoveryv1.EndpointSlice, services []corev1.Service) (bool, error) {
	name, pods := slice.Labels[discoveryv1.LabelServiceName], r.mesh.View().Pods()
	service := slices.IndexFunc(services, func(s corev1.Service) bool { return s.Name == name })
	i := slices.IndexFunc(pods, func(p state.Pod) bool { return p.Kubernetes != nil && serves(slice, p.Addr.String()) })
	if service < 0 || i < 0 {
		return false, nil
	}
	addr, in := pods[i].Addr.String(), client.InNamespace(slice.Namespace)
	var all discoveryv1.EndpointSliceList
	if err := r.api.List(ctx, &all, in, client.MatchingLabels{discoveryv1.LabelServiceName: name}); err != nil {
		return false, err
	}
	if slices.ContainsFunc(all.Items, func(s discoveryv1.EndpointSlice) bool { return s.Name != slice.Name && serves(&s, addr) }) {
		return false, nil
	}
	var objects corev1.PodList
	err := r.api.List(ctx, &objects, in, client.MatchingLabels(services[service].Spec.Selector))
	return slices.ContainsFunc(objects.Items, func(p corev1.Pod) bool {
		return p.Status.PodIP == addr && p.DeletionTimestamp == nil && kube.PodReady(&p) && selects(&services[service], &p)
	}), err
}

func serves(slice *discoveryv1.EndpointSlice, addr string) bool {
	return slices.ContainsFunc(slice.Endpoints, func(e discoveryv1.Endpoint) bool {
		return slices.Contains(e.Addresses, addr) && (e.Conditions.Ready == nil || *e.Conditions.Ready)
	})
}
