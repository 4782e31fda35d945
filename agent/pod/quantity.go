package pod

import (
	"fmt"
	"maps"
	"regexp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// Upper limits for cores and bytes: more than any node has, but small enough not to overflow.
const (
	maxCores = 1_000_000
	maxBytes = 1 << 50
)

// plausible matches a quantity with a sane number of digits. Kubernetes' parser would compute 1e-999999999 to the last
// digit.
var plausible = regexp.MustCompile(`^[+-]?[0-9.]{1,32}([eE][+-]?[0-9]{1,2}|[numkKMGTPE]?i?)$`)

// checkQuantities reports the quantities in a document that are unsafe to decode.
func (e *ManifestError) checkQuantities(at string, value any) {
	switch value := value.(type) {
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(value)) {
			path := at + "." + key
			switch child := value[key]; key {
			case "limits", "requests", "overhead", "capacity", "allocatedResources":
				if amounts, ok := child.(map[string]any); ok {
					for _, name := range slices.Sorted(maps.Keys(amounts)) {
						e.checkQuantity(path+"."+name, amounts[name])
					}
				}
				e.checkQuantities(path, child)
			case "sizeLimit", "divisor":
				e.checkQuantity(path, child)
			default:
				e.checkQuantities(path, child)
			}
		}
	case []any:
		for i, item := range value {
			e.checkQuantities(fmt.Sprintf("%s[%d]", at, i), item)
		}
	}
}

func (e *ManifestError) checkQuantity(field string, value any) {
	if text, ok := value.(string); ok && text != "" && !plausible.MatchString(text) {
		e.add(field[1:], "%.40q is not a quantity such as 500m, 2, 64Mi or 1G", text)
	}
}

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
