package kube

import corev1 "k8s.io/api/core/v1"

// Workload is the Deployment, ReplicaSet, StatefulSet or Job that controls a pod.
type Workload struct {
	Kind string `json:"kind"`
	Reference
	// Template is set for a move between clusters. The workload of that name in the target cluster must have the same.
	Template *corev1.PodTemplateSpec `json:"template,omitempty"`
}
