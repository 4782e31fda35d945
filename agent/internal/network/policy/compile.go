package policy

import (
	"encoding/json"
	"maps"
	"math"
	"net/netip"
	"slices"

	"go4.org/netipx"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/drover-mesh/drover/agent/internal/network/catalog"
	"github.com/drover-mesh/drover/state"
)

// An allowList is one direction of one policy. A pod that is on some lists is limited to what their rules allow.
type allowList struct {
	policy string // its qualified name
	pods   []catalog.Pod
	rules  []rule
}

// A rule allows new connections.
type rule struct {
	from, to    *netipx.IPSet // nil for any address
	protocol    uint8         // 0 for any, with any port
	first, last uint16        // destination ports
}

// compile resolves the selectors and named ports of policies. What it can't read isolates pods and allows nothing.
func compile(policies []state.Object, pods []catalog.Pod, namespaces map[string]labels.Set) (ingress, egress []allowList) {
	for _, o := range policies {
		spec, s := specOf(o), scope{o.Namespace, pods, namespaces}
		selector := selectorOf(&spec.PodSelector, labels.Everything())
		selected := s.where(func(p catalog.Pod) bool { return p.Namespace == o.Namespace && selector.Matches(labels.Set(p.Labels)) })
		if len(selected) == 0 {
			continue
		}
		implied := len(spec.PolicyTypes) == 0
		if implied || slices.Contains(spec.PolicyTypes, networkingv1.PolicyTypeIngress) {
			list := allowList{policy: o.QualifiedName(), pods: selected}
			for _, r := range spec.Ingress {
				list.rules = append(list.rules, rule{from: s.peers(r.From)}.withPorts(r.Ports, selected)...)
			}
			ingress = append(ingress, list)
		}
		if implied && len(spec.Egress) > 0 || slices.Contains(spec.PolicyTypes, networkingv1.PolicyTypeEgress) {
			list := allowList{policy: o.QualifiedName(), pods: selected}
			for _, r := range spec.Egress {
				list.rules = append(list.rules, rule{to: s.peers(r.To)}.withPorts(r.Ports, pods)...)
			}
			egress = append(egress, list)
		}
	}
	return ingress, egress
}

func specOf(o state.Object) networkingv1.NetworkPolicySpec {
	var p networkingv1.NetworkPolicy
	if json.Unmarshal(o.Manifest, &p) != nil {
		return networkingv1.NetworkPolicySpec{PolicyTypes: []networkingv1.PolicyType{networkingv1.PolicyTypeIngress, networkingv1.PolicyTypeEgress}}
	}
	return p.Spec
}

// selectorOf converts a selector. A missing one matches everything.
func selectorOf(s *metav1.LabelSelector, ifInvalid labels.Selector) labels.Selector {
	if s == nil {
		return labels.Everything()
	}
	selector, err := metav1.LabelSelectorAsSelector(s)
	if err != nil {
		return ifInvalid
	}
	return selector
}

// scope is a policy's namespace, and the pods of the whole mesh.
type scope struct {
	namespace string
	pods      []catalog.Pod
	labels    map[string]labels.Set // of their namespaces
}

func (s scope) where(match func(catalog.Pod) bool) (pods []catalog.Pod) {
	for _, p := range s.pods {
		if match(p) {
			pods = append(pods, p)
		}
	}
	return pods
}

// peers returns the addresses of a rule's peers, or nil if it lists none.
func (s scope) peers(peers []networkingv1.NetworkPolicyPeer) *netipx.IPSet {
	if len(peers) == 0 {
		return nil
	}
	var all netipx.IPSetBuilder
	for _, peer := range peers {
		if peer.IPBlock != nil {
			all.AddSet(blockOf(peer.IPBlock))
			continue
		}
		pods, namespaces := selectorOf(peer.PodSelector, labels.Nothing()), selectorOf(peer.NamespaceSelector, labels.Nothing())
		for _, p := range s.where(func(p catalog.Pod) bool {
			return (peer.NamespaceSelector != nil || p.Namespace == s.namespace) &&
				pods.Matches(labels.Set(p.Labels)) && namespaces.Matches(s.labels[p.Namespace])
		}) {
			for _, addr := range p.Addrs {
				all.Add(addr)
			}
		}
	}
	return build(&all)
}

func blockOf(block *networkingv1.IPBlock) *netipx.IPSet {
	var b netipx.IPSetBuilder
	cidr, _ := netip.ParsePrefix(block.CIDR) // build notices an invalid prefix
	b.AddPrefix(cidr)
	for _, text := range block.Except {
		except, _ := netip.ParsePrefix(text)
		b.RemovePrefix(except)
	}
	return build(&b)
}

func setOf(addrs ...netip.Addr) *netipx.IPSet {
	var b netipx.IPSetBuilder
	for _, addr := range addrs {
		b.Add(addr)
	}
	return build(&b)
}

// build returns the builder's set, or an empty one after any invalid input.
func build(b *netipx.IPSetBuilder) *netipx.IPSet {
	set, err := b.IPSet()
	if err != nil {
		return &netipx.IPSet{}
	}
	return set
}

// withPorts returns a copy of r for each port. Named ports are looked up in the servers.
func (r rule) withPorts(ports []networkingv1.NetworkPolicyPort, servers []catalog.Pod) (rules []rule) {
	if len(ports) == 0 {
		return []rule{r}
	}
	numbers := map[corev1.Protocol]uint8{
		corev1.ProtocolTCP: unix.IPPROTO_TCP, corev1.ProtocolUDP: unix.IPPROTO_UDP, corev1.ProtocolSCTP: unix.IPPROTO_SCTP,
	}
	for _, p := range ports {
		protocol := corev1.ProtocolTCP
		if p.Protocol != nil && *p.Protocol != "" {
			protocol = *p.Protocol
		}
		switch r.protocol = numbers[protocol]; {
		case r.protocol == 0:
		case p.Port == nil:
			rules = append(rules, r.withRange(0, math.MaxUint16))
		case p.Port.StrVal != "":
			rules = append(rules, r.withNamedPort(p.Port.StrVal, protocol, servers)...)
		case p.EndPort != nil:
			rules = append(rules, r.withRange(p.Port.IntVal, *p.EndPort))
		default:
			rules = append(rules, r.withRange(p.Port.IntVal, p.Port.IntVal))
		}
	}
	return rules
}

func (r rule) withRange(first, last int32) rule {
	r.first, r.last = uint16(first), uint16(last)
	return r
}

// withNamedPort returns a copy of r for each number that the name has, limited to the servers that give it that number.
func (r rule) withNamedPort(name string, protocol corev1.Protocol, servers []catalog.Pod) (rules []rule) {
	byNumber := map[int32][]netip.Addr{}
	for _, pod := range servers {
		for _, port := range pod.Ports {
			for _, addr := range pod.Addrs {
				if port.Name == name && port.Protocol == protocol && (r.to == nil || r.to.Contains(addr)) {
					byNumber[port.ContainerPort] = append(byNumber[port.ContainerPort], addr)
				}
			}
		}
	}
	for _, number := range slices.Sorted(maps.Keys(byNumber)) {
		r.to = setOf(byNumber[number]...)
		rules = append(rules, r.withRange(number, number))
	}
	return rules
}
