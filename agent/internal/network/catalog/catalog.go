// Package catalog reads the mesh's pods and Services from the committed state, and selects each Service's endpoints.
package catalog

import (
	"cmp"
	"net/netip"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/state"
)

// A Catalog describes one view of the mesh. Its maps, slices and pointers are shared, and must not be modified.
type Catalog struct {
	Services []Service // sorted by namespace and name
	Pods     []Pod     // sorted by mesh name
}

// A Pod is a pod that an agent runs. It is listed as long as it has an address, also while it is stopped or being deleted.
type Pod struct {
	UID string
	// Name lacks the namespace, which is never empty.
	Name, Namespace string
	// Hostname and Subdomain are the manifest's fields, and may be empty.
	Hostname, Subdomain string
	Node                string
	Addrs               []netip.Addr // IPv4 first
	Labels              map[string]string
	// Ports are those of the containers and sidecars. Each has its protocol set.
	Ports []corev1.ContainerPort
	// Serving is like Ready, but stays true while the pod terminates.
	Ready, Serving bool
}

// A Service is an applied Service with its addresses and endpoints.
type Service struct {
	Name, Namespace string
	Spec            *corev1.ServiceSpec
	// ClusterIP and LoadBalancerIP are zero if the Service has none.
	ClusterIP, LoadBalancerIP netip.Addr
	// Pods are the selected pods that are ready. With publishNotReadyAddresses, they are all that have not stopped or finished.
	Pods  []Pod
	Ports []Port
}

// A Port is a TCP or UDP port of a Service.
type Port struct {
	Name           string
	Protocol       state.IPProtocol
	Port, NodePort uint16
	// Endpoints are the Service's pods, without those that lack a named target port.
	Endpoints []Endpoint
	// Terminating are the pods that have left Endpoints, but still serve.
	Terminating []Endpoint
}

// An Endpoint is a pod and its target port.
type Endpoint struct {
	Pod  Pod
	Port uint16
}

// listed reports whether a selected pod is a ready endpoint, as podToEndpoint in k8s.io/endpointslice decides it.
func listed(spec *corev1.ServiceSpec, pod Pod) bool {
	return pod.Ready || spec.PublishNotReadyAddresses
}

func portsOf(spec *corev1.ServiceSpec, pods []Pod, nodePorts []state.NodePort) (ports []Port) {
	for _, p := range spec.Ports {
		p.Protocol = cmp.Or(p.Protocol, corev1.ProtocolTCP)
		if p.Protocol == corev1.ProtocolSCTP {
			continue // older agents stored such ports
		}
		port := Port{Name: p.Name, Protocol: state.IPProtocol(p.Protocol), Port: uint16(p.Port)}
		for _, n := range nodePorts {
			if n.Protocol == port.Protocol && n.Port == port.Port {
				port.NodePort = n.NodePort
			}
		}
		for _, pod := range pods {
			if target := pod.target(p); target != 0 && listed(spec, pod) {
				port.Endpoints = append(port.Endpoints, Endpoint{pod, uint16(target)})
			} else if target != 0 {
				port.Terminating = append(port.Terminating, Endpoint{pod, uint16(target)})
			}
		}
		ports = append(ports, port)
	}
	return ports
}

// target returns the pod's port for a Service's port, or 0.
func (p Pod) target(port corev1.ServicePort) int32 {
	if port.TargetPort.StrVal == "" {
		return cmp.Or(port.TargetPort.IntVal, port.Port)
	}
	for _, own := range p.Ports {
		if own.Name == port.TargetPort.StrVal && own.Protocol == port.Protocol {
			return own.ContainerPort
		}
	}
	return 0
}

// Ranges returns the networks of Services' addresses, or nil as long as no Service has an address.
func Ranges(v state.View) []netip.Prefix {
	for _, o := range v.Objects(state.ObjectService) {
		if at, _ := v.ServiceAddress(o.Key()); at.ClusterIP.IsValid() {
			return append([]netip.Prefix{v.Network().ServiceCIDR}, v.Network().LoadBalancerPool...)
		}
	}
	return nil
}
