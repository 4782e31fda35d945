package pod

import (
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/internal/podconfig"
)

// VolumeKind says where a volume's files are.
type VolumeKind string

// The kinds of volumes.
const (
	DiskVolume   VolumeKind = "disk"     // an emptyDir on disk: created, moved and deleted with the pod
	MemoryVolume VolumeKind = "memory"   // the same, in memory; also a ConfigMap, Secret or projected volume
	NamedVolume  VolumeKind = "named"    // outlives the pod, and moves with it
	HostVolume   VolumeKind = "hostPath" // a path on the node
)

// Volume is one of a pod's volumes.
type Volume struct {
	Name  string // within the pod
	Kind  VolumeKind
	Size  int64  // size limit of an emptyDir in bytes; 0 is unlimited
	Claim string // the name of a NamedVolume
	Path  string // the host path of a HostVolume
	Type  string // the required type of Path, as in Kubernetes' hostPath.type

	ReadOnly bool // for every container
}

// Volumes returns the pod's volumes, in manifest order.
func (m *Manifest) Volumes() []Volume {
	var all []Volume
	for _, v := range m.pod.Spec.Volumes {
		volume := Volume{Name: v.Name, Kind: DiskVolume}
		if v.EmptyDir != nil && v.EmptyDir.SizeLimit != nil {
			volume.Size = v.EmptyDir.SizeLimit.Value()
		}
		switch {
		case v.EmptyDir != nil && v.EmptyDir.Medium == corev1.StorageMediumMemory:
			volume.Kind = MemoryVolume
		case v.PersistentVolumeClaim != nil:
			volume.Kind, volume.Claim = NamedVolume, m.qualified(v.PersistentVolumeClaim.ClaimName)
			volume.ReadOnly = v.PersistentVolumeClaim.ReadOnly
		case podconfig.AsProjected(&v) != nil:
			volume.Kind, volume.ReadOnly = MemoryVolume, true
		case v.HostPath != nil:
			volume.Kind, volume.Path = HostVolume, v.HostPath.Path
			if v.HostPath.Type != nil {
				volume.Type = string(*v.HostPath.Type)
			}
		}
		all = append(all, volume)
	}
	return all
}

// volume returns the volume with that name.
func (m *Manifest) volume(name string) (Volume, bool) {
	for _, v := range m.Volumes() {
		if v.Name == name {
			return v, true
		}
	}
	return Volume{}, false
}

// volumeDir returns the directory of a volume on this host.
func (r *Runtime) volumeDir(s Spec, v Volume) string {
	switch v.Kind {
	case MemoryVolume:
		return r.pod(s.UID).memory(v.Name)
	case HostVolume:
		return v.Path
	}
	return s.Volumes[v.Name]
}
