package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	podresource "k8s.io/component-helpers/resource"
	scheduling "k8s.io/component-helpers/scheduling/corev1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"k8s.io/klog/v2"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube"
)

const otherNode = "choose another node"

// checkNode makes those of the scheduler's checks that need only the node. A pod with nodeName skips the scheduler.
func checkNode(pod *corev1.Pod, node *corev1.Node, required map[string]string, f *kube.Findings) {
	if !slices.ContainsFunc(node.Status.Conditions, func(c corev1.NodeCondition) bool {
		return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue
	}) {
		f.Refuse(fmt.Sprintf("node %s is not Ready", node.Name), otherNode)
	}
	if node.Spec.Unschedulable {
		f.Refuse(fmt.Sprintf("node %s is cordoned", node.Name), otherNode+", or: kubectl uncordon "+node.Name)
	}
	if taint, found := scheduling.FindMatchingUntoleratedTaint(klog.Logger{}, node.Spec.Taints, pod.Spec.Tolerations, func(t *corev1.Taint) bool {
		return t.Effect != corev1.TaintEffectPreferNoSchedule && t.Key != corev1.TaintNodeUnschedulable
	}, true); found {
		f.Refuse(fmt.Sprintf("the pod does not tolerate the taint %s of node %s", taint.ToString(), node.Name), otherNode+", or add a toleration to the pod")
	}
	if !labels.SelectorFromSet(required).Matches(labels.Set(node.Labels)) {
		f.Refuse(fmt.Sprintf("node %s does not match the Migration's node selector %s", node.Name, labels.Set(required)), otherNode)
	}
	if ok, _ := nodeaffinity.GetRequiredNodeAffinity(pod).Match(node); !ok {
		f.Refuse(fmt.Sprintf("node %s does not match the pod's nodeSelector or node affinity", node.Name), otherNode+", or label this one")
	}
}

// checkNeighbors makes those of the scheduler's checks that depend on other pods.
func (c *cluster) checkNeighbors(ctx context.Context, m kube.Move, pod *corev1.Pod, node *corev1.Node, f *kube.Findings) error {
	var onNode corev1.PodList
	if err := c.api.List(ctx, &onNode, client.MatchingFields{"spec.nodeName": node.Name}); err != nil {
		return err
	}
	irrelevant := func(p corev1.Pod) bool { return p.UID == m.Pod.UID || p.Spec.NodeName == "" || finished(&p) }
	local := slices.DeleteFunc(onNode.Items, irrelevant)
	checkResources(pod, node, local, f)

	// To list all pods of a large cluster costs too much. So the anti-affinity of other pods is found only if they are on this
	// node or in the pod's namespace.
	others, err := c.listPods(ctx, pod.Namespace, &metav1.LabelSelector{})
	if err != nil {
		return err
	}
	others = append(others, slices.DeleteFunc(local, func(p corev1.Pod) bool { return p.Namespace == pod.Namespace })...)
	for _, term := range slices.Concat(affinityTerms(&pod.Spec), antiAffinityTerms(&pod.Spec)) {
		if len(term.Namespaces) > 0 || term.NamespaceSelector != nil {
			matching, err := c.listPods(ctx, "", term.LabelSelector)
			if err != nil {
				return err
			}
			others = append(others, slices.DeleteFunc(matching, func(p corev1.Pod) bool { return p.Namespace == pod.Namespace })...)
		}
	}
	t := topology{pods: slices.DeleteFunc(others, irrelevant)}
	constrained := func(p corev1.Pod) bool { return len(antiAffinityTerms(&p.Spec)) > 0 }
	if len(affinityTerms(&pod.Spec))+len(pod.Spec.TopologySpreadConstraints) == 0 && !constrained(*pod) && !slices.ContainsFunc(t.pods, constrained) {
		return nil
	}
	if t.nodes, err = c.labelsOf(ctx, kindNode); err != nil {
		return err
	}
	if t.namespaces, err = c.labelsOf(ctx, "Namespace"); err != nil {
		return err
	}
	if m.AffinityPlanned && pod.Spec.Affinity != nil {
		pod = pod.DeepCopy()
		pod.Spec.Affinity.PodAffinity = nil
	}
	t.checkAffinity(pod, node.Name, f)
	t.checkSpread(pod, node.Name, f)
	return nil
}

// labelsOf returns the labels of all objects of a kind, by name.
func (c *cluster) labelsOf(ctx context.Context, kind string) (map[string]map[string]string, error) {
	list := &metav1.PartialObjectMetadataList{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: kind + "List"}}
	err := c.api.List(ctx, list)
	byName := map[string]map[string]string{}
	for _, object := range list.Items {
		byName[object.Name] = object.Labels
	}
	return byName, err
}

func checkResources(pod *corev1.Pod, node *corev1.Node, others []corev1.Pod, f *kube.Findings) {
	requests := func(p *corev1.Pod) corev1.ResourceList {
		list := podresource.PodRequests(p, podresource.PodResourcesOptions{UseStatusResources: true})
		list[corev1.ResourcePods] = *resource.NewQuantity(1, resource.DecimalSI)
		return list
	}
	free := corev1.ResourceList{}
	maps.Copy(free, node.Status.Allocatable.DeepCopy())
	for i := range others {
		for name, used := range requests(&others[i]) {
			left := free[name]
			left.Sub(used)
			free[name] = left
		}
	}
	wanted := requests(pod)
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		if want, left := wanted[name], free[name]; !want.IsZero() && want.Cmp(left) > 0 {
			f.Refuse(fmt.Sprintf("node %s has too little %s free: the pod requests %s, and %s is left", node.Name, name, &want, &left), otherNode+", or make room on this one")
		}
	}
}
