// Package budget evaluates the PodDisruptionBudgets that were applied to the mesh.
package budget

import (
	"encoding/json"
	"fmt"
	"slices"

	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/state"
)

// A Budget is the present state of one PodDisruptionBudget.
type Budget struct {
	// Healthy has the UIDs of its ready pods. A live move keeps a pod ready.
	Healthy []string
	// Needed is how many must stay healthy.
	Needed int

	selected       []string
	stopsUnhealthy bool
}

// Of evaluates a stored budget.
func Of(v state.View, o state.Object, ready cluster.Readiness) (b Budget) {
	var stored policyv1.PodDisruptionBudget
	_ = json.Unmarshal(o.Manifest, &stored) // it was validated, with its selector and numbers
	spec := stored.Spec
	selector, err := metav1.LabelSelectorAsSelector(spec.Selector)
	if err != nil {
		return b
	}
	expected, counted := 0, map[state.ObjectKey]bool{}
	for _, p := range v.PodsIn(o.Namespace) {
		object, _ := v.ObjectNamed(state.ObjectPod, p.Name)
		if !selector.Matches(labels.Set(v.PodLabels(p.Name))) || p.Deleting && object.UID == "" || !object.Status.Finished.IsZero() {
			continue
		}
		if b.selected = append(b.selected, p.UID); v.PodReady(p.UID) && ready(p.Node) == "" {
			b.Healthy = append(b.Healthy, p.UID)
		}
		if owner, owned := v.Object(object.Owner); !owned || owner.Kind == state.ObjectJob {
			expected++
		} else if !counted[object.Owner] { // its missing pods count too
			counted[object.Owner], expected = true, expected+owner.Status.Desired
		}
	}
	if spec.MaxUnavailable != nil {
		spare, _ := intstr.GetScaledValueFromIntOrPercent(spec.MaxUnavailable, expected, true)
		b.Needed = max(0, expected-spare)
	} else if spec.MinAvailable != nil {
		b.Needed, _ = intstr.GetScaledValueFromIntOrPercent(spec.MinAvailable, expected, true)
	}
	b.stopsUnhealthy = spec.UnhealthyPodEvictionPolicy != nil && *spec.UnhealthyPodEvictionPolicy == policyv1.AlwaysAllow
	return b
}

// Check returns an error if a budget forbids stopping a pod now. Otherwise it returns the UIDs for [state.DisruptPod.WhileReady].
func Check(v state.View, p state.Pod, ready cluster.Readiness) (relied []string, err error) {
	for _, o := range v.Objects(state.ObjectBudget) {
		b := Of(v, o, ready)
		if !slices.Contains(b.selected, p.UID) || b.stopsUnhealthy && !slices.Contains(b.Healthy, p.UID) {
			continue
		}
		others := slices.DeleteFunc(b.Healthy, func(uid string) bool { return uid == p.UID })
		if len(others) < b.Needed {
			return nil, fmt.Errorf("%s needs %d of its pods ready, and %d would be left", o.Key(), b.Needed, len(others))
		}
		relied = append(relied, others[:b.Needed]...)
	}
	return relied, nil
}
