package pod

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// Upper limits for cores and bytes: more than any node has, but small enough not to overflow.
const (
	maxCores = 1_000_000
	maxBytes = 1 << 50
)

// checkMax reports a quantity above the upper limit.
func (e *ManifestError) checkMax(field string, name corev1.ResourceName, q resource.Quantity) {
	limit := resource.NewQuantity(maxBytes, resource.BinarySI)
	if name == corev1.ResourceCPU {
		limit = resource.NewQuantity(maxCores, resource.DecimalSI)
	}
	if q.Cmp(*limit) > 0 {
		e.add(field, "%s is more than any node has", q.String())
	}
}
