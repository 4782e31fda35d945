package kube

// Claim is a PersistentVolumeClaim of a pod.
type Claim struct {
	Volume string `json:"volume"` // the name of the volume in the pod's spec
	Name   string `json:"name"`
	// Copied means that the data is on the source node and moves with the pod. Otherwise the target mounts it again.
	Copied bool `json:"copied,omitempty"`
}
