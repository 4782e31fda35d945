package pod

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/state"
)

const (
	requiredTerms  = ".requiredDuringSchedulingIgnoredDuringExecution"
	preferredTerms = ".preferredDuringSchedulingIgnoredDuringExecution"
)

// placementReader validates a pod's placement rules while it translates them.
type placementReader struct {
	errs  *ManifestError
	pod   *corev1.Pod
	rules state.Placement
}

// PlacementOf returns the placement rules of a kubelet's pod. It returns nil if there are none, or the mesh can't express them.
func PlacementOf(pod *corev1.Pod) *state.Placement {
	var errs ManifestError
	if rules := readPlacement(pod, &errs); len(errs.Problems) == 0 {
		return rules
	}
	return nil
}

// readPlacement returns the pod's placement rules, or nil if it has none. It adds their mistakes to errs.
func readPlacement(pod *corev1.Pod, errs *ManifestError) *state.Placement {
	r := placementReader{errs: errs, pod: pod}
	affinity := cmp.Or(pod.Spec.Affinity, &corev1.Affinity{})
	if a := affinity.NodeAffinity; a != nil {
		r.nodeAffinity("spec.affinity.nodeAffinity", a)
	}
	if a := affinity.PodAffinity; a != nil {
		r.podAffinity("spec.affinity.podAffinity", a, false)
	}
	if a := affinity.PodAntiAffinity; a != nil {
		r.podAffinity("spec.affinity.podAntiAffinity", (*corev1.PodAffinity)(a), true)
	}
	for i, c := range pod.Spec.TopologySpreadConstraints {
		r.spread(fmt.Sprintf("spec.topologySpreadConstraints[%d]", i), c)
	}
	for i, t := range pod.Spec.Tolerations {
		r.toleration(fmt.Sprintf("spec.tolerations[%d]", i), t)
	}
	if err := r.rules.Validate(); err != nil {
		errs.add("spec", "%v", err)
	}
	if len(r.rules.Nodes)+len(r.rules.Pods)+len(r.rules.Spread)+len(r.rules.Tolerations) == 0 {
		return nil
	}
	return &r.rules
}

func (r *placementReader) nodeAffinity(at string, a *corev1.NodeAffinity) {
	if required := a.RequiredDuringSchedulingIgnoredDuringExecution; required != nil {
		at := at + requiredTerms + ".nodeSelectorTerms"
		if len(required.NodeSelectorTerms) == 0 {
			r.errs.add(at, "at least one is required")
		}
		for i, t := range required.NodeSelectorTerms {
			r.nodeTerm(fmt.Sprintf("%s[%d]", at, i), t, 0)
		}
	}
	for i, t := range a.PreferredDuringSchedulingIgnoredDuringExecution {
		at := fmt.Sprintf("%s%s[%d]", at, preferredTerms, i)
		r.nodeTerm(at+".preference", t.Preference, r.weight(at, t.Weight))
	}
}

func (r *placementReader) nodeTerm(at string, t corev1.NodeSelectorTerm, weight int32) {
	var s state.Selector
	for i, x := range t.MatchExpressions {
		s = append(s, r.requirement(fmt.Sprintf("%s.matchExpressions[%d]", at, i), x.Key, string(x.Operator), x.Values, "Gt", "Lt"))
	}
	for i, x := range t.MatchFields {
		at := fmt.Sprintf("%s.matchFields[%d]", at, i)
		r.choice(at+".key", x.Key, metav1.ObjectNameField)
		s = append(s, r.requirement(at, state.LabelNodeName, string(x.Operator), x.Values))
	}
	if s == nil {
		s = state.Selector{{}} // an empty term matches no node
	}
	r.rules.Nodes = append(r.rules.Nodes, state.NodeTerm{Selector: s, Weight: weight})
}

func (r *placementReader) podAffinity(at string, a *corev1.PodAffinity, anti bool) {
	for i, t := range a.RequiredDuringSchedulingIgnoredDuringExecution {
		r.podTerm(fmt.Sprintf("%s%s[%d]", at, requiredTerms, i), t, anti, 0)
	}
	for i, t := range a.PreferredDuringSchedulingIgnoredDuringExecution {
		at := fmt.Sprintf("%s%s[%d]", at, preferredTerms, i)
		r.podTerm(at+".podAffinityTerm", t.PodAffinityTerm, anti, r.weight(at, t.Weight))
	}
}

func (r *placementReader) podTerm(at string, t corev1.PodAffinityTerm, anti bool, weight int32) {
	r.errs.check(at+".topologyKey", content.IsLabelKey(t.TopologyKey))
	term := state.PodTerm{TopologyKey: t.TopologyKey, Anti: anti, Weight: weight, Selector: slices.Concat(
		r.selector(at+".labelSelector", t.LabelSelector), r.ownLabels("In", t.MatchLabelKeys), r.ownLabels("NotIn", t.MismatchLabelKeys),
	)}
	if t.NamespaceSelector != nil {
		s := r.selector(at+".namespaceSelector", t.NamespaceSelector)
		if slices.ContainsFunc(s, func(x state.Requirement) bool { return x.Key != state.LabelNamespace }) {
			r.errs.add(at+".namespaceSelector", "affinity can select a namespace only by the label %s: select by that, or list the namespaces", state.LabelNamespace)
		}
		term.Namespaces = append(term.Namespaces, s)
	} else if len(t.Namespaces) == 0 {
		t.Namespaces = []string{cmp.Or(r.pod.Namespace, state.DefaultNamespace)}
	}
	if len(t.Namespaces) > 0 {
		term.Namespaces = append(term.Namespaces, state.Selector{{Key: state.LabelNamespace, Operator: "In", Values: t.Namespaces}})
	}
	r.rules.Pods = append(r.rules.Pods, term)
}

func (r *placementReader) spread(at string, c corev1.TopologySpreadConstraint) {
	r.errs.check(at+".topologyKey", content.IsLabelKey(c.TopologyKey))
	oneOf(r.errs, at+".whenUnsatisfiable", c.WhenUnsatisfiable, corev1.DoNotSchedule, corev1.ScheduleAnyway)
	if c.MaxSkew < 1 {
		r.errs.add(at+".maxSkew", "must be at least 1")
	}
	policyIs := func(field string, policy *corev1.NodeInclusionPolicy, want corev1.NodeInclusionPolicy) bool {
		if policy != nil {
			oneOf(r.errs, at+field, *policy, corev1.NodeInclusionPolicyHonor, corev1.NodeInclusionPolicyIgnore)
		}
		return policy != nil && *policy == want
	}
	rule := state.SpreadRule{
		Selector:    slices.Concat(r.selector(at+".labelSelector", c.LabelSelector), r.ownLabels("In", c.MatchLabelKeys)),
		TopologyKey: c.TopologyKey, MaxSkew: c.MaxSkew, Preferred: c.WhenUnsatisfiable == corev1.ScheduleAnyway,
		IgnoreAffinity: policyIs(".nodeAffinityPolicy", c.NodeAffinityPolicy, corev1.NodeInclusionPolicyIgnore),
		HonorTaints:    policyIs(".nodeTaintsPolicy", c.NodeTaintsPolicy, corev1.NodeInclusionPolicyHonor),
	}
	if c.MinDomains != nil {
		if rule.MinDomains = *c.MinDomains; rule.MinDomains < 1 || rule.Preferred {
			r.errs.add(at+".minDomains", "must be at least 1, and needs whenUnsatisfiable: DoNotSchedule")
		}
	}
	r.rules.Spread = append(r.rules.Spread, rule)
}

func (r *placementReader) toleration(at string, t corev1.Toleration) {
	oneOf(r.errs, at+".operator", t.Operator, corev1.TolerationOpEqual, corev1.TolerationOpExists)
	oneOf(r.errs, at+".effect", t.Effect, corev1.TaintEffectNoSchedule, corev1.TaintEffectPreferNoSchedule, corev1.TaintEffectNoExecute)
	r.errs.check(at+".value", content.IsLabelValue(t.Value))
	exists := t.Operator == corev1.TolerationOpExists
	switch {
	case exists && t.Value != "":
		r.errs.add(at+".value", "must be empty with the operator Exists")
	case t.Key != "":
		r.errs.check(at+".key", content.IsLabelKey(t.Key))
	case !exists:
		r.errs.add(at+".key", "is required unless the operator is Exists")
	}
	if t.Effect != corev1.TaintEffectNoExecute { // no node has such a taint
		r.rules.Tolerations = append(r.rules.Tolerations, state.Toleration{Key: t.Key, Value: t.Value, AnyValue: exists, Effect: state.TaintEffect(t.Effect)})
	}
}

// selector translates a label selector. A missing one matches nothing, and an empty one everything.
func (r *placementReader) selector(at string, from *metav1.LabelSelector) (s state.Selector) {
	if from == nil {
		return state.Selector{{}}
	}
	for _, key := range slices.Sorted(maps.Keys(from.MatchLabels)) {
		value := from.MatchLabels[key]
		r.errs.check(at+".matchLabels."+key, append(content.IsLabelKey(key), content.IsLabelValue(value)...))
		s = append(s, state.Requirement{Key: key, Operator: "In", Values: []string{value}})
	}
	for i, x := range from.MatchExpressions {
		s = append(s, r.requirement(fmt.Sprintf("%s.matchExpressions[%d]", at, i), x.Key, string(x.Operator), x.Values))
	}
	return s
}

// ownLabels compares with the pod's own values of these labels. A label that the pod lacks is skipped.
func (r *placementReader) ownLabels(operator string, keys []string) (s state.Selector) {
	for _, key := range keys {
		if value, ok := r.pod.Labels[key]; ok {
			s = append(s, state.Requirement{Key: key, Operator: operator, Values: []string{value}})
		}
	}
	return s
}

func (r *placementReader) requirement(at, key, operator string, values []string, moreOperators ...string) state.Requirement {
	r.errs.check(at+".key", content.IsLabelKey(key))
	r.choice(at+".operator", operator, append([]string{"In", "NotIn", "Exists", "DoesNotExist"}, moreOperators...)...)
	switch operator {
	case "In", "NotIn":
		if len(values) == 0 {
			r.errs.add(at+".values", "the operator %s needs at least one", operator)
		}
		for i, value := range values {
			r.errs.check(fmt.Sprintf("%s.values[%d]", at, i), content.IsLabelValue(value))
		}
	case "Exists", "DoesNotExist":
		if len(values) > 0 {
			r.errs.add(at+".values", "must be empty with the operator %s", operator)
		}
	case "Gt", "Lt":
		if _, err := strconv.ParseInt(cmp.Or(values...), 10, 64); err != nil || len(values) != 1 {
			r.errs.add(at+".values", "the operator %s needs exactly one integer", operator)
		}
	}
	return state.Requirement{Key: key, Operator: operator, Values: values}
}

// choice is oneOf for a required field.
func (r *placementReader) choice(field, value string, allowed ...string) {
	if value == "" {
		r.errs.add(field, "is required")
	}
	oneOf(r.errs, field, value, allowed...)
}

func (r *placementReader) weight(at string, weight int32) int32 {
	if weight < 1 || weight > 100 {
		r.errs.add(at+".weight", "%d is not between 1 and 100", weight)
	}
	return weight
}
