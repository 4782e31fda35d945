package objects

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/network/catalog"
	"github.com/drover-mesh/drover/internal/manifest"
	"github.com/drover-mesh/drover/state"
)

func isNetworkKind(kind state.ObjectKind) bool {
	return kind == state.ObjectService || kind == state.ObjectNetworkPolicy
}

// pending says why a Service or NetworkPolicy is not fully in effect, or returns "".
func pending(v state.View, key state.ObjectKey) string {
	if r := v.Require(state.LevelNetwork, "it"); !r.OK && isNetworkKind(key.Kind) {
		return "no effect yet: " + r.Reason + "; " + r.Cure
	}
	a, _ := v.ServiceAddress(key)
	return a.Pending
}

// describeService returns a Service's status, and its manifest with the allocated addresses where Kubernetes shows them.
func describeService(v state.View, c catalog.Catalog, o state.Object) (*droverv1.ServiceStatus, []byte, error) {
	var s corev1.Service
	if err := json.Unmarshal(o.Manifest, &s); err != nil {
		return nil, nil, err
	}
	a, _ := v.ServiceAddress(o.Key())
	out := &droverv1.ServiceStatus{Type: string(cmp.Or(s.Spec.Type, corev1.ServiceTypeClusterIP)), External: s.Spec.ExternalName, Reason: pending(v, o.Key())}
	if a.ClusterIP.IsValid() {
		out.ClusterIp, s.Spec.ClusterIP = a.ClusterIP.String(), a.ClusterIP.String()
	} else if cmp.Or(s.Spec.ClusterIP, cmp.Or(s.Spec.ClusterIPs...)) == corev1.ClusterIPNone {
		out.ClusterIp = corev1.ClusterIPNone
	}
	if a.LoadBalancerIP.IsValid() {
		out.External = a.LoadBalancerIP.String()
		s.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: out.GetExternal()}}
	}
	for i, p := range s.Spec.Ports {
		text, protocol := fmt.Sprint(p.Port), protocolOf(p.Protocol)
		if j := slices.IndexFunc(a.NodePorts, func(n state.NodePort) bool { return int32(n.Port) == p.Port && n.Protocol == protocol }); j >= 0 {
			s.Spec.Ports[i].NodePort = int32(a.NodePorts[j].NodePort)
			text += fmt.Sprint(":", a.NodePorts[j].NodePort)
		}
		out.Ports = append(out.Ports, text+"/"+string(protocol))
	}
	out.Endpoints = int64(len(c.Service(o.Key()).Pods))
	filled, err := json.Marshal(s)
	return out, filled, err
}

func protocolOf(p corev1.Protocol) state.IPProtocol { return cmp.Or(state.IPProtocol(p), state.TCP) }

func describePolicy(v state.View, c catalog.Catalog, o state.Object) *droverv1.PolicyStatus {
	var policy networkingv1.NetworkPolicy
	decodeErr := json.Unmarshal(o.Manifest, &policy)
	selector, err := metav1.LabelSelectorAsSelector(&policy.Spec.PodSelector)
	if err := cmp.Or(decodeErr, err); err != nil { // older agents stored policies unchecked
		return &droverv1.PolicyStatus{Reason: "its podSelector is invalid: " + err.Error()}
	}
	out := &droverv1.PolicyStatus{PodSelector: selector.String(), Reason: pending(v, o.Key())}
	for _, p := range c.Pods {
		if p.Namespace == o.Namespace && selector.Matches(labels.Set(p.Labels)) {
			out.Pods++
		}
	}
	return out
}

// checkHostPorts refuses a port that would be both a node port and a host port. The state knows only the ports of placed pods.
func (p *plan) checkHostPorts(input []manifest.Object) {
	services := map[state.HostPort]state.ObjectKey{}
	for _, o := range p.view.Objects(state.ObjectService) {
		a, _ := p.view.ServiceAddress(o.Key())
		for _, n := range a.NodePorts {
			services[state.HostPort{Port: n.NodePort, Protocol: n.Protocol}] = o.Key()
		}
	}
	if len(services) == 0 {
		return
	}
	for _, o := range p.view.Objects("") {
		for _, port := range hostPortsOf(o) {
			service, taken := services[port]
			if i := slices.IndexFunc(input, func(in manifest.Object) bool { return keyOf(in) == o.Key() || keyOf(in) == service }); taken && i >= 0 {
				p.refuse(input[i], fmt.Sprintf("%s would be a host port of %s and a node port of %s: change one of them", port, o.Key(), service))
			}
		}
	}
}

// hostPortsOf returns the host ports of an applied pod or workload, without their targets.
func hostPortsOf(o state.Object) (ports []state.HostPort) {
	if o.Owner != (state.ObjectKey{}) {
		return nil
	}
	spec := manifest.TemplateOf(o.Kind, o.Manifest).Spec
	for _, c := range slices.Concat(spec.InitContainers, spec.Containers) {
		for _, p := range c.Ports {
			if p.HostPort != 0 {
				ports = append(ports, state.HostPort{Port: uint16(p.HostPort), Protocol: protocolOf(p.Protocol)})
			}
		}
	}
	return ports
}
