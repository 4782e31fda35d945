package endpoints

import (
	"cmp"
	"encoding/json"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/state"
)

// slicesFor returns the EndpointSlices that a namespace should have, by name: one for each pod that is away and each Service
// that selects it.
func slicesFor(view state.View, cluster string, namespace *corev1.Namespace, services []corev1.Service) map[string]*discoveryv1.EndpointSlice {
	all := map[string]*discoveryv1.EndpointSlice{}
	for _, pod := range view.Pods() {
		var manifest corev1.Pod
		if !kube.RanIn(pod, cluster, namespace) || !away(view, pod, cluster) || json.Unmarshal(pod.Manifest, &manifest) != nil {
			continue
		}
		for i := range services {
			if selects(&services[i], &manifest) {
				slice := sliceFor(&services[i], pod, &manifest)
				all[slice.Name] = slice
			}
		}
	}
	return all
}

// away reports whether the cluster may lack a Pod object for the pod. That includes every move: the slice then exists before the
// source's Pod object goes, and until the target's is in place.
func away(view state.View, pod state.Pod, cluster string) bool {
	node, _ := view.Node(pod.Node)
	return !pod.Deleting && node.Kubernetes != nil && (node.Kubernetes.Cluster != cluster || pod.Migration != "")
}

func selects(service *corev1.Service, pod *corev1.Pod) bool {
	spec := service.Spec
	return service.DeletionTimestamp == nil && spec.Type != corev1.ServiceTypeExternalName && slices.Contains(spec.IPFamilies, corev1.IPv4Protocol) &&
		len(spec.Selector) > 0 && labels.SelectorFromSet(spec.Selector).Matches(labels.Set(pod.Labels))
}

func sliceFor(service *corev1.Service, pod state.Pod, manifest *corev1.Pod) *discoveryv1.EndpointSlice {
	serving := !pod.Kubernetes.Unready
	endpoint := discoveryv1.Endpoint{
		Addresses:  []string{pod.Addr.String()},
		Conditions: discoveryv1.EndpointConditions{Ready: new(serving || service.Spec.PublishNotReadyAddresses), Serving: &serving, Terminating: new(false)},
		Hints:      hintsFor(service),
	}
	if manifest.Spec.Hostname != "" && manifest.Spec.Subdomain == service.Name {
		endpoint.Hostname = &manifest.Spec.Hostname
	}
	slice := &discoveryv1.EndpointSlice{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: service.Namespace, Name: kube.DerivedName(service.Name, string(service.UID), pod.UID),
			Labels:          map[string]string{discoveryv1.LabelServiceName: service.Name, discoveryv1.LabelManagedBy: ManagedBy},
			OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Service", Name: service.Name, UID: service.UID}},
		},
		AddressType: discoveryv1.AddressTypeIPv4,
		Endpoints:   []discoveryv1.Endpoint{endpoint},
	}
	if service.Spec.ClusterIP == corev1.ClusterIPNone {
		slice.Labels[corev1.IsHeadlessService] = ""
	}
	for _, port := range service.Spec.Ports {
		if number := targetPort(port, manifest); number > 0 {
			slice.Ports = append(slice.Ports, discoveryv1.EndpointPort{Name: &port.Name, Protocol: &port.Protocol, Port: &number, AppProtocol: port.AppProtocol})
		}
	}
	return slice
}

// hintsFor returns hints that match no zone and no node. kube-proxy ignores a Service's trafficDistribution unless each ready
// endpoint has hints (topologyModeFromHints in pkg/proxy/topology.go).
func hintsFor(service *corev1.Service) *discoveryv1.EndpointHints {
	const elsewhere = "elsewhere.drover.dev"
	distribution := service.Spec.TrafficDistribution
	if distribution == nil {
		return nil
	}
	hints := &discoveryv1.EndpointHints{ForZones: []discoveryv1.ForZone{{Name: elsewhere}}}
	if *distribution == corev1.ServiceTrafficDistributionPreferSameNode {
		hints.ForNodes = []discoveryv1.ForNode{{Name: elsewhere}}
	}
	return hints
}

// targetPort returns the pod's port for a port of a Service, or 0 if the pod has none of that name.
func targetPort(port corev1.ServicePort, pod *corev1.Pod) int32 {
	if port.TargetPort.Type == intstr.Int {
		return port.TargetPort.IntVal
	}
	for _, container := range slices.Concat(pod.Spec.Containers, pod.Spec.InitContainers) {
		for _, p := range container.Ports {
			if p.Name == port.TargetPort.StrVal && cmp.Or(p.Protocol, corev1.ProtocolTCP) == port.Protocol {
				return p.ContainerPort
			}
		}
	}
	return 0
}
