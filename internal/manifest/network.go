package manifest

import (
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
	} else if len(spec.Ports) == 0 && spec.ClusterIP != corev1.ClusterIPNone {
		v.failf("spec.ports", "required, unless clusterIP is None")
	}
	names := map[string]bool{}
	for i, p := range spec.Ports {
		at := fmt.Sprintf("spec.ports[%d]", i)
		if names[p.Name] || p.Name == "" && len(spec.Ports) > 1 {
			v.failf(at+".name", "each of several ports needs its own name")
		} else if p.Name != "" {
			v.check(at+".name", validation.IsDNS1123Label(p.Name))
		}
		names[p.Name] = true
		oneOf(v, at+".protocol", p.Protocol, "TCP", "UDP", "SCTP")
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
		oneOf(v, fmt.Sprintf("spec.policyTypes[%d]", i), t, "Ingress", "Egress")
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
		if p.Port != nil {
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
