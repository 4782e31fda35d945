package schema

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/state"
)

const sleepAfter, sleepBelowCPU = "drover.dev/sleep-after", "drover.dev/sleep-below-cpu"

// member returns a member of a JSON object, or the zero value if either has another type. walk reports wrong types.
func member[T any](object any, name string) T {
	fields, _ := object.(map[string]any)
	value, _ := fields[name].(T)
	return value
}

// dropBindings drops the node that a cluster chose for a pod that was exported from it.
func (d *decoder) dropBindings(object map[string]any) {
	spec := member[map[string]any](object, "spec")
	if object["kind"] == "Pod" && member[string](object["metadata"], "resourceVersion") != "" && spec["nodeName"] != nil {
		delete(spec, "nodeName")
		d.notice("the nodeName of an exported pod", ignored, noCluster)
	}
}

// dropByContext drops the fields whose class depends on more than their name.
func (d *decoder) dropByContext(fields map[string]any, t reflect.Type) {
	switch t {
	case reflect.TypeFor[metav1.ObjectMeta]():
		annotations := member[map[string]any](fields, "annotations")
		// kubectl's copy of the whole object would hold a Secret's values in the clear.
		delete(annotations, corev1.LastAppliedConfigAnnotation)
		if annotations[sleepBelowCPU] != nil && annotations[sleepAfter] == nil {
			d.notice(sleepBelowCPU, stored, "a pod falls asleep by itself only with "+sleepAfter)
		}
		for key := range annotations {
			if strings.HasPrefix(key, "container.apparmor.security.beta.kubernetes.io/") { // not refused: stored pods may have it
				d.notice("AppArmor annotations", stored, "no AppArmor profile confines the containers")
			}
		}
	case reflect.TypeFor[corev1.EmptyDirVolumeSource]():
		if unset(fields["medium"]) {
			d.dropDiskLimit(fields, "sizeLimit", "sizeLimit on disk")
		}
	case reflect.TypeFor[corev1.ResourceRequirements]():
		d.dropDiskResources(fields)
	case reflect.TypeFor[corev1.PodSpec]():
		d.dropToken(fields)
	case reflect.TypeFor[networkingv1.NetworkPolicyPeer]():
		if d.level < state.LevelWorkloads {
			d.noticeNamespaceLabels(fields["namespaceSelector"])
		}
	}
}

// noticeNamespaceLabels warns of a selector that asks for labels that no namespace has.
func (d *decoder) noticeNamespaceLabels(selector any) {
	keys := slices.Collect(maps.Keys(member[map[string]any](selector, "matchLabels")))
	for _, requirement := range member[[]any](selector, "matchExpressions") {
		keys = append(keys, member[string](requirement, "key"))
	}
	if slices.ContainsFunc(keys, func(key string) bool { return key != corev1.LabelMetadataName }) {
		d.notice("labels of namespaces", ignored, "a namespaceSelector finds only the label "+corev1.LabelMetadataName+"; select by that, or run drover mesh upgrade")
	}
}

// dropToken drops the volume that a cluster adds to every pod for its service account.
func (d *decoder) dropToken(spec map[string]any) {
	volumes := member[[]any](spec, "volumes")
	i := slices.IndexFunc(volumes, func(v any) bool {
		return strings.HasPrefix(member[string](v, "name"), "kube-api-access-") &&
			slices.ContainsFunc(member[[]any](member[any](v, "projected"), "sources"), func(source any) bool {
				return member[any](source, "serviceAccountToken") != nil
			})
	})
	if i < 0 {
		return
	}
	name := member[string](volumes[i], "name")
	spec["volumes"] = slices.Delete(volumes, i, i+1)
	for _, c := range slices.Concat(member[[]any](spec, "initContainers"), member[[]any](spec, "containers")) {
		container, _ := c.(map[string]any)
		if mounts := member[[]any](c, "volumeMounts"); mounts != nil {
			container["volumeMounts"] = slices.DeleteFunc(mounts, func(m any) bool { return member[string](m, "name") == name })
		}
	}
	d.notice("the service account's token volume", ignored, noAccount)
}
