package manifest

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation"
)

func (v *validator) service(s *corev1.Service) {
	spec := &s.Spec
	v.check("metadata.name", validation.IsDNS1123Label(s.Name))
	v.labels("spec.selector", spec.Selector)
	oneOf(v, "spec.type", spec.Type, "ClusterIP", "NodePort", "LoadBalancer", "ExternalName")
	oneOf(v, "spec.sessionAffinity", spec.SessionAffinity, "None", "ClientIP")
	if spec.Type == corev1.ServiceTypeExternalName {
		v.check("spec.externalName", validation.IsDNS1123Subdomain(strings.TrimSuffix(spec.ExternalName, ".")))
	} else if len(spec.Ports) == 0 && !isHeadless(spec) {
		v.failf("spec.ports", "required, unless clusterIP is None")
	}
	if p := spec.InternalTrafficPolicy; p != nil {
		oneOf(v, "spec.internalTrafficPolicy", *p, "Cluster", "Local")
	}
	if d := spec.TrafficDistribution; d != nil {
		oneOf(v, "spec.trafficDistribution", *d, "PreferClose", "PreferSameZone", "PreferSameNode")
	}
	v.serviceAddresses(spec)
	v.servicePorts(spec)
}

func isHeadless(spec *corev1.ServiceSpec) bool {
	return cmp.Or(spec.ClusterIP, cmp.Or(spec.ClusterIPs...)) == corev1.ClusterIPNone
}

func hasNodePorts(spec *corev1.ServiceSpec) bool {
	return spec.Type == corev1.ServiceTypeNodePort || spec.Type == corev1.ServiceTypeLoadBalancer
}

func (v *validator) serviceAddresses(spec *corev1.ServiceSpec) {
	clusterIP := cmp.Or(spec.ClusterIP, cmp.Or(spec.ClusterIPs...))
	switch {
	case len(spec.ClusterIPs) > 1 || len(spec.ClusterIPs) == 1 && spec.ClusterIPs[0] != clusterIP:
		v.failf("spec.clusterIPs", "want only the value of clusterIP: a Service has one IPv4 address")
	case isHeadless(spec) && hasNodePorts(spec), clusterIP != "" && spec.Type == corev1.ServiceTypeExternalName:
		v.failf("spec.clusterIP", "does not fit type %s: leave it out", spec.Type)
	case !isHeadless(spec):
		v.optionalIPv4("spec.clusterIP", clusterIP)
		for i, family := range spec.IPFamilies {
			oneOf(v, fmt.Sprintf("spec.ipFamilies[%d]", i), family, "IPv4")
		}
	}
	v.optionalIPv4("spec.loadBalancerIP", spec.LoadBalancerIP)
	if spec.LoadBalancerIP != "" && spec.Type != corev1.ServiceTypeLoadBalancer {
		v.failf("spec.loadBalancerIP", "needs type LoadBalancer")
	}
}

func (v *validator) optionalIPv4(at, text string) {
	if addr, _ := netip.ParseAddr(text); text != "" && !addr.Is4() {
		v.failf(at, "want an IPv4 address")
	}
}

// maxServicePorts limits the ports of a Service. Each costs every node a map element for each pod.
const maxServicePorts = 256

func (v *validator) servicePorts(spec *corev1.ServiceSpec) {
	if len(spec.Ports) > maxServicePorts {
		v.failf("spec.ports", "more than %d ports: split the Service", maxServicePorts)
		return
	}
	names, numbers := map[string]bool{}, map[string]bool{}
	for i, p := range spec.Ports {
		at := fmt.Sprintf("spec.ports[%d]", i)
		if names[p.Name] || p.Name == "" && len(spec.Ports) > 1 {
			v.failf(at+".name", "each of several ports needs its own name")
		} else if p.Name != "" {
			v.check(at+".name", validation.IsDNS1123Label(p.Name))
		}
		names[p.Name] = true
		oneOf(v, at+".protocol", p.Protocol, "TCP", "UDP")
		number := fmt.Sprintf("%d/%s", p.Port, cmp.Or(p.Protocol, corev1.ProtocolTCP))
		if numbers[number] {
			v.failf(at+".port", "an earlier port has the same number and protocol")
		}
		numbers[number] = true
		if p.NodePort != 0 && !hasNodePorts(spec) {
			v.failf(at+".nodePort", "needs type NodePort or LoadBalancer")
		}
		v.check(at+".port", validation.IsValidPortNum(int(p.Port)))
		v.optionalPort(at+".targetPort", p.TargetPort)
		v.optionalPort(at+".nodePort", intstr.FromInt32(p.NodePort))
	}
}

func (v *validator) optionalPort(at string, port intstr.IntOrString) {
	if port.StrVal != "" {
		v.check(at, validation.IsValidPortName(port.StrVal))
	} else if port.IntVal != 0 {
		v.check(at, validation.IsValidPortNum(int(port.IntVal)))
	}
}

func (v *validator) networkPolicy(spec *networkingv1.NetworkPolicySpec) {
	v.selector("spec.podSelector", &spec.PodSelector)
	for i, t := range spec.PolicyTypes {
		at := fmt.Sprintf("spec.policyTypes[%d]", i)
		if t == "" {
			v.failf(at, "want Ingress or Egress")
		}
		oneOf(v, at, t, "Ingress", "Egress")
	}
	for i, rule := range spec.Ingress {
		v.policyPorts(fmt.Sprintf("spec.ingress[%d].ports", i), rule.Ports)
		v.policyPeers(fmt.Sprintf("spec.ingress[%d].from", i), rule.From)
	}
	for i, rule := range spec.Egress {
		v.policyPorts(fmt.Sprintf("spec.egress[%d].ports", i), rule.Ports)
		v.policyPeers(fmt.Sprintf("spec.egress[%d].to", i), rule.To)
	}
}

func (v *validator) policyPorts(at string, ports []networkingv1.NetworkPolicyPort) {
	for i, p := range ports {
		at := fmt.Sprintf("%s[%d]", at, i)
		if p.Protocol != nil {
			oneOf(v, at+".protocol", *p.Protocol, "TCP", "UDP", "SCTP")
		}
		if p.Port != nil && p.Port.IntVal == 0 && p.Port.StrVal == "" {
			v.failf(at+".port", "want a name, or a number from 1 to 65535; leave it out to allow every port")
		} else if p.Port != nil {
			v.optionalPort(at+".port", *p.Port)
		}
		if p.EndPort != nil && (p.Port == nil || p.Port.IntVal == 0 || *p.EndPort < p.Port.IntVal || *p.EndPort > 65535) {
			v.failf(at+".endPort", "must be between a numeric port and 65535")
		}
	}
}

func (v *validator) policyPeers(at string, peers []networkingv1.NetworkPolicyPeer) {
	for i, p := range peers {
		at := fmt.Sprintf("%s[%d]", at, i)
		v.selector(at+".podSelector", p.PodSelector)
		v.selector(at+".namespaceSelector", p.NamespaceSelector)
		if (p.IPBlock == nil) == (p.PodSelector == nil && p.NamespaceSelector == nil) {
			v.failf(at, "want either an ipBlock or selectors")
		}
		if p.IPBlock == nil {
			continue
		}
		block, err := netip.ParsePrefix(p.IPBlock.CIDR)
		if err != nil {
			v.failf(at+".ipBlock.cidr", "want an address range such as 192.0.2.0/24")
			continue
		}
		for j, text := range p.IPBlock.Except {
			if part, err := netip.ParsePrefix(text); err != nil || !block.Overlaps(part) || part.Bits() <= block.Bits() {
				v.failf(fmt.Sprintf("%s.ipBlock.except[%d]", at, j), "want an address range within %s", block)
			}
		}
	}
}
