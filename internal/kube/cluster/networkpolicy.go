package cluster

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/annotation"
)

// drover enforces the NetworkPolicies that select a moved pod. But selectors match only the pods of their own cluster, and this
// file finds what a pod would lose by leaving it.

// podPolicies is what the NetworkPolicies of one cluster say about a pod.
type podPolicies struct {
	pod       *corev1.Pod
	namespace corev1.Namespace
	all       []networkingv1.NetworkPolicy
}

// policiesFor reads the policies of a namespace, or of all if it is "".
func (c *cluster) policiesFor(ctx context.Context, pod *corev1.Pod, in string) (p podPolicies, err error) {
	var list networkingv1.NetworkPolicyList
	if err := c.api.List(ctx, &list, client.InNamespace(in)); err != nil {
		return p, err
	}
	p.pod, p.all = pod, list.Items
	_, err = c.get(ctx, "", pod.Namespace, &p.namespace)
	return p, err
}

// isolating returns those that limit the pod in a direction. The API server has set their types.
func (p podPolicies) isolating(direction networkingv1.PolicyType) []networkingv1.NetworkPolicy {
	return slices.DeleteFunc(slices.Clone(p.all), func(n networkingv1.NetworkPolicy) bool {
		return n.Namespace != p.pod.Namespace || !selects(&n.Spec.PodSelector, p.pod.Labels) || !slices.Contains(n.Spec.PolicyTypes, direction)
	})
}

func (p podPolicies) ignored() bool {
	return p.namespace.Annotations[annotation.NetworkPolicy] == annotation.Ignore
}

// onlyNames reports whether a rule of a policy admits the pod by a selector, and not by its address too.
func (p podPolicies) onlyNames(n networkingv1.NetworkPolicy, peers []networkingv1.NetworkPolicyPeer, addr netip.Addr) bool {
	matches := func(s *metav1.LabelSelector, labels map[string]string) bool { return s == nil || selects(s, labels) }
	return !inBlock(peers, addr) && slices.ContainsFunc(peers, func(peer networkingv1.NetworkPolicyPeer) bool {
		return peer.IPBlock == nil && (peer.NamespaceSelector != nil || n.Namespace == p.pod.Namespace) &&
			matches(peer.NamespaceSelector, p.namespace.Labels) && matches(peer.PodSelector, p.pod.Labels)
	})
}

func inBlock(peers []networkingv1.NetworkPolicyPeer, addr netip.Addr) bool {
	contains := func(cidr string) bool { p, err := netip.ParsePrefix(cidr); return err == nil && p.Contains(addr) }
	return slices.ContainsFunc(peers, func(peer networkingv1.NetworkPolicyPeer) bool {
		return peer.IPBlock != nil && contains(peer.IPBlock.CIDR) && !slices.ContainsFunc(peer.IPBlock.Except, contains)
	})
}

func peersOfRules(n networkingv1.NetworkPolicy) (all [][]networkingv1.NetworkPolicyPeer) {
	for _, r := range n.Spec.Ingress {
		all = append(all, r.From)
	}
	for _, r := range n.Spec.Egress {
		all = append(all, r.To)
	}
	return all
}

// planNetworkPolicies is the source's check. It sets [kube.Move.Isolated].
func (c *cluster) planNetworkPolicies(ctx context.Context, m *kube.Move, f *kube.Findings) error {
	in := m.Pod.Namespace
	if m.CrossesClusters() {
		in = metav1.NamespaceAll
	}
	p, err := c.policiesFor(ctx, m.Pod, in)
	if err != nil {
		return err
	}
	var first string
	m.Isolated = nil
	for _, direction := range []networkingv1.PolicyType{networkingv1.PolicyTypeEgress, networkingv1.PolicyTypeIngress} {
		if found := p.isolating(direction); len(found) > 0 {
			first, m.Isolated = found[0].Name, append(m.Isolated, direction)
		}
	}
	switch selected := fmt.Sprintf("the NetworkPolicy %s in cluster %s selects the pod", first, c.self.Cluster); {
	case first == "":
	case p.ignored():
		f.Warnings = append(f.Warnings, selected+", and is not enforced for a moved pod")
	case m.CrossesClusters():
		f.Warnings = append(f.Warnings, selected+", and will hold only for its traffic with that cluster")
	case m.Pod.Annotations[annotation.Move] == "":
		f.Warnings = append(f.Warnings, selected+"; drover enforces it for a moved pod, even if the CNI did not")
	}
	if kube.ToleratesPolicyGaps(&p.namespace) {
		m.Isolated = nil
	}
	for _, n := range p.all {
		if m.CrossesClusters() && slices.ContainsFunc(peersOfRules(n), func(peers []networkingv1.NetworkPolicyPeer) bool { return p.onlyNames(n, peers, m.Addr) }) {
			f.AddPolicyGap(c.self.Cluster, &p.namespace,
				fmt.Sprintf("the NetworkPolicy %s/%s admits the pod by a selector, which matches it only in cluster %s", n.Namespace, n.Name, c.self.Cluster),
				fmt.Sprintf("add an ipBlock with %s/32 to those rules", m.Addr))
		}
	}
	return nil
}

// checkNetworkPolicies is the check of a target in another cluster.
func (c *cluster) checkNetworkPolicies(ctx context.Context, m kube.Move, pod *corev1.Pod, f *kube.Findings) error {
	p, err := c.policiesFor(ctx, pod, pod.Namespace)
	if err != nil {
		return err
	}
	for _, direction := range m.Isolated {
		if p.ignored() || len(p.isolating(direction)) == 0 {
			f.Refuse(fmt.Sprintf("a NetworkPolicy limits the pod's %s in cluster %s, and none would in cluster %s", strings.ToLower(string(direction)), m.Source.Cluster, c.self.Cluster),
				fmt.Sprintf("apply one there, in a namespace without %[1]s=%[2]s; or, to accept that, in cluster %[3]s: kubectl annotate namespace %[4]s %[1]s=%[5]s",
					annotation.NetworkPolicy, annotation.Ignore, m.Source.Cluster, pod.Namespace, annotation.BestEffort))
		}
	}
	ingress := p.isolating(networkingv1.PolicyTypeIngress)
	admitsHome := slices.ContainsFunc(ingress, func(n networkingv1.NetworkPolicy) bool {
		return slices.ContainsFunc(n.Spec.Ingress, func(r networkingv1.NetworkPolicyIngressRule) bool { return len(r.From) == 0 || inBlock(r.From, m.Addr) })
	})
	switch {
	case len(ingress)+len(p.isolating(networkingv1.PolicyTypeEgress)) > 0 && p.ignored():
		f.Warnings = append(f.Warnings, fmt.Sprintf("a NetworkPolicy in cluster %s selects the pod, and is not enforced for a moved pod", c.self.Cluster))
	case len(ingress) > 0 && !admitsHome && m.Home != c.self.Cluster:
		f.AddPolicyGap(c.self.Cluster, &p.namespace,
			fmt.Sprintf("the NetworkPolicy %s in cluster %s would drop new connections from the pod's clients in cluster %s", ingress[0].Name, c.self.Cluster, m.Home),
			fmt.Sprintf("add an ipBlock with the pod network of %[1]s that contains %[2]s; the policies of %[1]s still decide which of its pods may connect", m.Home, m.Addr))
	case len(ingress) > 0:
		f.Warnings = append(f.Warnings, fmt.Sprintf("the NetworkPolicy %s in cluster %s selects the pod, and its selectors match no client in another cluster", ingress[0].Name, c.self.Cluster))
	}
	return nil
}
