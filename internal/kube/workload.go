package kube

// Workload is the Deployment, ReplicaSet, StatefulSet or Job that controls a pod.
type Workload struct {
	Kind string `json:"kind"`
	Reference
}
