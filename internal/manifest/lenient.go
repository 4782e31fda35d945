package manifest

import (
	"math"

	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/drover-mesh/drover/internal/manifest/schema"
	"github.com/drover-mesh/drover/state"
)

// lenient reports whether earlier releases ignored a kind. They accepted any values in it, so a mistake there is only a notice.
func lenient(kind string) bool {
	return kind == string(state.ObjectNamespace) || kind == string(state.ObjectBudget)
}

const wantShare = "want a number from 0 on, or a percentage such as 25%"

func validShare(n *intstr.IntOrString) bool {
	value, err := intstr.GetScaledValueFromIntOrPercent(n, 100, false)
	return n == nil || err == nil && value >= 0 && value <= math.MaxInt32
}

// share drops an invalid maxSurge or maxUnavailable, which earlier releases accepted.
func (v *validator) share(name string, n **intstr.IntOrString) {
	if !validShare(*n) {
		*n = nil
		v.notices = append(v.notices, schema.Notice{Name: name, Outcome: "ignored", Why: wantShare + "; the default applies"})
	}
}

func (v *validator) budget(b *policyv1.PodDisruptionBudget) {
	spec := &b.Spec
	if selector := v.selector("spec.selector", spec.Selector); selector != nil && selector.Empty() && b.APIVersion == "policy/v1beta1" {
		spec.Selector = nil // in that version it selects no pod
	}
	switch b.APIVersion = policyv1.SchemeGroupVersion.String(); {
	case spec.MinAvailable != nil && spec.MaxUnavailable != nil:
		v.failf("spec", "set either minAvailable or maxUnavailable")
	case !validShare(spec.MinAvailable):
		v.failf("spec.minAvailable", "%s", wantShare)
	case !validShare(spec.MaxUnavailable):
		v.failf("spec.maxUnavailable", "%s", wantShare)
	case spec.UnhealthyPodEvictionPolicy != nil:
		oneOf(v, "spec.unhealthyPodEvictionPolicy", *spec.UnhealthyPodEvictionPolicy, "IfHealthyBudget", "AlwaysAllow")
	}
}
