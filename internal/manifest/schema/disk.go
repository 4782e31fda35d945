package schema

import (
	"fmt"
	"reflect"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/drover-mesh/drover/state"
)

// maxDiskLimit is the largest size that a pod's manifest may have, in bytes.
const maxDiskLimit = 1 << 50

// dropDiskResources drops a container's request of disk space, and a limit that has no effect.
func (d *decoder) dropDiskResources(resources map[string]any) {
	const name = string(corev1.ResourceEphemeralStorage)
	d.dropDiskLimit(member[map[string]any](resources, "limits"), name, name+" limits")
	if requests := member[map[string]any](resources, "requests"); hasQuantity(requests, name) {
		delete(requests, name)
		d.notice(name+" requests", ignored, "no disk space is reserved, so the pod may start on a node that has less")
	}
}

// dropDiskLimit drops a limit that is not enforced. One that makes no sense is not refused, because earlier releases accepted it.
func (d *decoder) dropDiskLimit(fields map[string]any, field, what string) {
	if !hasQuantity(fields, field) {
		return
	}
	switch limit, err := resource.ParseQuantity(strings.TrimSpace(fmt.Sprint(fields[field]))); {
	case d.level < state.LevelWorkloads:
		d.notice(what, ignored, needsLevel(state.LevelWorkloads))
	case err != nil || limit.Sign() <= 0 || limit.CmpInt64(maxDiskLimit) > 0:
		d.notice(what, ignored, "only a size above 0 and up to 1Pi limits disk use")
	default:
		return
	}
	delete(fields, field)
}

// hasQuantity reports whether a field has a quantity. It drops a null, which would decode as 0. walk reports other values.
func hasQuantity(fields map[string]any, field string) bool {
	if fields[field] == nil {
		delete(fields, field)
		return false
	}
	return mismatch(fields[field], reflect.TypeFor[resource.Quantity]()) == ""
}
