package cluster

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/annotation"
)

// targetName returns the name of the clone. Only a controller that generates names lets it differ from the source's.
func targetName(m kube.Move) string {
	if m.Workload == nil || m.Workload.Kind == kindStatefulSet {
		return m.Pod.Name
	}
	prefix := m.Pod.GenerateName
	if prefix == "" {
		prefix = m.Workload.Name + "-"
	}
	const alphabet = "bcdfghjklmnpqrstvwxz2456789" // that of generated names
	name := []byte(prefix[:min(len(prefix), validation.DNS1123LabelMaxLength-5)])
	sum := sha256.Sum256([]byte(m.ID + "/" + string(m.Pod.UID)))
	for _, b := range sum[:5] {
		name = append(name, alphabet[int(b)%len(alphabet)])
	}
	return string(name)
}

// copyPod returns a Pod that can be created on a node, with the spec, labels and owners of source.
func copyPod(source *corev1.Pod, name, node, moveID string) *corev1.Pod {
	source = source.DeepCopy()
	pod := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: source.Namespace, Name: name, GenerateName: source.GenerateName,
			Labels: source.Labels, Annotations: source.Annotations, OwnerReferences: source.OwnerReferences,
		},
		Spec: source.Spec,
	}
	maps.DeleteFunc(pod.Annotations, func(key, _ string) bool { return describesOldObject(key) })
	metav1.SetMetaDataAnnotation(&pod.ObjectMeta, annotation.Move, moveID)

	spec := &pod.Spec
	spec.NodeName, spec.EphemeralContainers = node, nil
	// Admission computes these from the PriorityClass and the RuntimeClass, and rejects other values.
	spec.Priority, spec.PreemptionPolicy, spec.Overhead = nil, nil, nil
	if spec.Hostname == "" && name != source.Name {
		hostname := strings.TrimRight(source.Name[:min(len(source.Name), validation.DNS1123LabelMaxLength)], "-.")
		if len(validation.IsDNS1123Label(hostname)) == 0 {
			spec.Hostname = hostname
		}
	}
	if spec.ActiveDeadlineSeconds != nil && source.Status.StartTime != nil {
		*spec.ActiveDeadlineSeconds = max(1, *spec.ActiveDeadlineSeconds-max(0, int64(time.Since(source.Status.StartTime.Time).Seconds())))
	}
	unmergeLabelKeys(spec)
	return pod
}

// describesOldObject reports whether an annotation records the state of one Pod object or its sandbox.
func describesOldObject(key string) bool {
	switch key {
	case leavingAnnotation, annotation.ReplacedBy,
		"cni.projectcalico.org/containerID", "cni.projectcalico.org/podIP", "cni.projectcalico.org/podIPs",
		"k8s.v1.cni.cncf.io/network-status", "k8s.v1.cni.cncf.io/networks-status", "k8s.ovn.org/pod-networks":
		return true
	}
	return false
}

// unmergeLabelKeys removes what the API server has added to selectors for matchLabelKeys. It adds that again, and rejects duplicates.
func unmergeLabelKeys(spec *corev1.PodSpec) {
	unmerge := func(selector *metav1.LabelSelector, keys []string) {
		if selector != nil {
			selector.MatchExpressions = slices.DeleteFunc(selector.MatchExpressions, func(r metav1.LabelSelectorRequirement) bool {
				return slices.Contains(keys, r.Key)
			})
		}
	}
	for _, constraint := range spec.TopologySpreadConstraints {
		unmerge(constraint.LabelSelector, constraint.MatchLabelKeys)
	}
	terms := slices.Concat(affinityTerms(spec), antiAffinityTerms(spec))
	var preferred []corev1.WeightedPodAffinityTerm
	if a := spec.Affinity; a != nil && a.PodAffinity != nil {
		preferred = append(preferred, a.PodAffinity.PreferredDuringSchedulingIgnoredDuringExecution...)
	}
	if a := spec.Affinity; a != nil && a.PodAntiAffinity != nil {
		preferred = append(preferred, a.PodAntiAffinity.PreferredDuringSchedulingIgnoredDuringExecution...)
	}
	for _, weighted := range preferred {
		terms = append(terms, weighted.PodAffinityTerm)
	}
	for _, term := range terms {
		unmerge(term.LabelSelector, slices.Concat(term.MatchLabelKeys, term.MismatchLabelKeys))
	}
}

// clone returns the target's Pod and its node. It adds to f why this cluster's workloads can't take that Pod.
func (c *cluster) clone(ctx context.Context, m kube.Move, f *kube.Findings) (*corev1.Pod, *corev1.Node, error) {
	node, err := c.node(ctx)
	if err != nil {
		return nil, nil, err
	}
	pod := copyPod(m.Pod, m.TargetName, node.Name, m.ID)
	pinImages(pod, m.Pod, node)
	if m.CrossesClusters() {
		pod.OwnerReferences = nil
		err = c.checkArrival(ctx, m, pod, f)
	}
	if m.Workload != nil && !m.Replaces() {
		setController(pod, nodeReference(node))
	}
	return pod, node, err
}

func (c *cluster) node(ctx context.Context) (*corev1.Node, error) {
	var node corev1.Node
	found, err := c.get(ctx, "", c.self.Node, &node)
	if err == nil && !found {
		err = fmt.Errorf("cluster %s has no Node %s", c.self.Cluster, c.self.Node)
	}
	return &node, err
}

func nodeReference(node *corev1.Node) *metav1.OwnerReference {
	return &metav1.OwnerReference{APIVersion: "v1", Kind: kindNode, Name: node.Name, UID: node.UID, Controller: new(true)}
}

// setController replaces the pod's controller, or removes it if owner is nil.
func setController(pod *corev1.Pod, owner *metav1.OwnerReference) {
	pod.OwnerReferences = slices.DeleteFunc(pod.OwnerReferences, func(r metav1.OwnerReference) bool { return r.Controller != nil && *r.Controller })
	if owner != nil {
		pod.OwnerReferences = append(pod.OwnerReferences, *owner)
	}
}

// parked reports whether a move keeps the pod away from its workload.
func parked(pod *corev1.Pod) bool {
	owner := metav1.GetControllerOf(pod)
	return owner != nil && owner.Kind == kindNode
}
