package pod

import (
	"k8s.io/apimachinery/pkg/api/equality"

	"github.com/drover-mesh/drover/state"
)

// qualified returns the mesh name of a pod or claim in this pod's namespace.
func (m *Manifest) qualified(name string) string { return state.QualifiedName(m.pod.Namespace, name) }

// NeedsRestart reports whether a pod that runs with the old manifest must be replaced to get this one. Labels, plain annotations and
// the settings for moves can change while it runs.
func (m *Manifest) NeedsRestart(old *Manifest) bool {
	for _, key := range []string{failoverKey, standbyToKey, standbyKey, outputKey, familyKey, fileIdentityKey, TemplateAnnotations} {
		if m.pod.Annotations[key] != old.pod.Annotations[key] {
			return true
		}
	}
	return !equality.Semantic.DeepEqual(WithoutDiskLimits(&m.pod.Spec), WithoutDiskLimits(&old.pod.Spec))
}

// TemplateAnnotations is an annotation on a workload's pods, with a digest of their template's annotations. Charts put a checksum of
// their configuration there, and rely on a restart when it changes.
const TemplateAnnotations = "workloads." + keyPrefix + "template-annotations"
