package cluster

import (
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"

	"github.com/drover-mesh/drover/internal/kube"
)

// topology is where the other pods are, with the labels of nodes and namespaces by name.
type topology struct {
	pods              []corev1.Pod
	nodes, namespaces map[string]map[string]string
}

func affinityTerms(spec *corev1.PodSpec) []corev1.PodAffinityTerm {
	if spec.Affinity == nil || spec.Affinity.PodAffinity == nil {
		return nil
	}
	return spec.Affinity.PodAffinity.RequiredDuringSchedulingIgnoredDuringExecution
}

func antiAffinityTerms(spec *corev1.PodSpec) []corev1.PodAffinityTerm {
	if spec.Affinity == nil || spec.Affinity.PodAntiAffinity == nil {
		return nil
	}
	return spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution
}

// matches reports whether a term of holder selects other.
func (t topology) matches(term corev1.PodAffinityTerm, holder, other *corev1.Pod) bool {
	inScope := slices.Contains(term.Namespaces, other.Namespace) || selects(term.NamespaceSelector, t.namespaces[other.Namespace])
	if len(term.Namespaces) == 0 && term.NamespaceSelector == nil {
		inScope = other.Namespace == holder.Namespace
	}
	return inScope && selects(term.LabelSelector, other.Labels)
}

// sameDomain reports whether two nodes have the same value for a label.
func (t topology) sameDomain(key, a, b string) bool {
	x, okA := t.nodes[a][key]
	y, okB := t.nodes[b][key]
	return okA && okB && x == y
}

func (t topology) checkAffinity(pod *corev1.Pod, node string, f *kube.Findings) {
	for _, term := range affinityTerms(&pod.Spec) {
		var anywhere, near bool
		for i := range t.pods {
			if other := &t.pods[i]; t.matches(term, pod, other) {
				anywhere, near = true, near || t.sameDomain(term.TopologyKey, node, other.Spec.NodeName)
			}
		}
		// The first of a group of pods that attract each other may go to any node that has the label.
		first := !anywhere && t.matches(term, pod, pod) && t.sameDomain(term.TopologyKey, node, node)
		if !near && !first {
			f.Refuse(fmt.Sprintf("the pod's affinity requires a pod with %s in the same %s as node %s", asSelector(term.LabelSelector), term.TopologyKey, node), otherNode)
		}
	}
	repels := func(holder, other *corev1.Pod, otherNode string) bool {
		return slices.ContainsFunc(antiAffinityTerms(&holder.Spec), func(term corev1.PodAffinityTerm) bool {
			return t.matches(term, holder, other) && t.sameDomain(term.TopologyKey, node, otherNode)
		})
	}
	for i := range t.pods {
		if other := &t.pods[i]; repels(pod, other, other.Spec.NodeName) || repels(other, pod, other.Spec.NodeName) {
			name := "a pod of another namespace" // whoever asks for the move may not be allowed to see it
			if other.Namespace == pod.Namespace {
				name = "pod " + other.Name
			}
			f.Refuse(fmt.Sprintf("pod anti-affinity forbids node %s, because of %s on node %s", node, name, other.Spec.NodeName), otherNode)
			return
		}
	}
}

// checkSpread only warns, because it ignores the taints of other nodes and minDomains.
func (t topology) checkSpread(pod *corev1.Pod, node string, f *kube.Findings) {
	eligible := nodeaffinity.GetRequiredNodeAffinity(pod)
	for _, constraint := range pod.Spec.TopologySpreadConstraints {
		if constraint.WhenUnsatisfiable != corev1.DoNotSchedule {
			continue
		}
		counts := map[string]int32{}
		for name, set := range t.nodes {
			ok, _ := eligible.Match(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: set}})
			if domain, labeled := set[constraint.TopologyKey]; labeled && (ok || name == node) {
				counts[domain] = 0
			}
		}
		for i := range t.pods {
			other := &t.pods[i]
			domain := t.nodes[other.Spec.NodeName][constraint.TopologyKey]
			if _, ok := counts[domain]; ok && alive(other) && other.Namespace == pod.Namespace && selects(constraint.LabelSelector, other.Labels) {
				counts[domain]++
			}
		}
		domain, labeled := t.nodes[node][constraint.TopologyKey]
		if !labeled || counts[domain]+1-slices.Min(slices.Collect(maps.Values(counts))) > constraint.MaxSkew {
			f.Warnings = append(f.Warnings, fmt.Sprintf("on node %s the pod breaks its topology spread constraint for %s", node, constraint.TopologyKey))
		}
	}
}
