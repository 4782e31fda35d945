package pod

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// A DiskLimit caps what some of a pod's directories may hold together.
type DiskLimit struct {
	Of         string   // for the user: "container web", "volume cache" or "the pod"
	Field      string   // the field that sets it
	Containers []string // their writable layers count
	Volumes    []string // emptyDirs on disk
	Bytes      int64
}

// DiskLimits returns the limits that the kubelet would check (localStorageEviction in pkg/kubelet/eviction). The pod's own is
// the sum of its containers' limits, even if only some have one.
func (m *Manifest) DiskLimits() (all []DiskLimit) {
	const ephemeral = "ephemeral-storage limit"
	whole, running := DiskLimit{Of: "the pod", Field: ephemeral}, int64(0)
	for _, v := range m.Volumes() {
		if v.Kind != DiskVolume {
			continue
		}
		whole.Volumes = append(whole.Volumes, v.Name)
		if v.Size > 0 {
			all = append(all, DiskLimit{Of: "volume " + v.Name, Field: "sizeLimit", Volumes: []string{v.Name}, Bytes: v.Size})
		}
	}
	for _, c := range m.Containers() {
		limit := m.container(c.Name).Resources.Limits.StorageEphemeral().Value()
		whole.Containers, whole.Bytes = append(whole.Containers, c.Name), max(whole.Bytes, running+limit)
		if !c.Init || m.Sidecar(c.Name) {
			running += limit
		}
		if limit > 0 && !c.Init {
			all = append(all, DiskLimit{Of: "container " + c.Name, Field: ephemeral, Containers: []string{c.Name}, Bytes: limit})
		}
	}
	if whole.Bytes > 0 {
		all = append(all, whole)
	}
	return all
}

// WithoutDiskLimits returns a copy of a spec without the limits on disk use, which can change while a pod runs.
func WithoutDiskLimits(spec *corev1.PodSpec) *corev1.PodSpec {
	spec = spec.DeepCopy()
	for _, c := range slices.Concat(spec.InitContainers, spec.Containers) {
		delete(c.Resources.Limits, corev1.ResourceEphemeralStorage)
	}
	for _, v := range spec.Volumes {
		if v.EmptyDir != nil && v.EmptyDir.Medium != corev1.StorageMediumMemory {
			v.EmptyDir.SizeLimit = nil
		}
	}
	return spec
}
