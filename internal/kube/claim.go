package kube

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
)

// Claim is a PersistentVolumeClaim of a pod.
type Claim struct {
	Volume string `json:"volume"` // the name of the volume in the pod's spec
	Name   string `json:"name"`
	// Copied means that the data is on the source node and moves with the pod. Otherwise the target mounts it again.
	Copied bool `json:"copied,omitempty"`
	// Local describes a claim that is copied.
	Local *LocalClaim `json:"local,omitempty"`
	// Storage is a digest of the address of storage that is mounted again. It is the same in every cluster.
	Storage string `json:"storage,omitempty"`
}

// LocalClaim is what another cluster needs to create a claim for the copy. It has no path: the target chooses that.
type LocalClaim struct {
	Size         resource.Quantity                   `json:"size"`
	AccessModes  []corev1.PersistentVolumeAccessMode `json:"accessModes"`
	StorageClass string                              `json:"storageClass,omitempty"`
	Labels       map[string]string                   `json:"labels,omitempty"`
	// HostPath means that its PersistentVolume is of type hostPath, to which the kubelet doesn't apply fsGroup, and not local.
	HostPath bool `json:"hostPath,omitempty"`
	// VolumeName and VolumeUID identify that PersistentVolume. Only the source uses them.
	VolumeName string    `json:"volumeName"`
	VolumeUID  types.UID `json:"volumeUID"`
}
