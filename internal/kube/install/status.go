package install

import (
	"encoding/json"

	corev1 "k8s.io/api/core/v1"
)

// StatusAnnotation is on each pod of the DaemonSet. It holds the [Status] of its node in JSON.
const StatusAnnotation = "drover.dev/status"

// Status says whether pods can move to and from a node.
type Status struct {
	// MeshNode is the node's name in the mesh, once it has been admitted.
	MeshNode string `json:"meshNode,omitempty"`
	// Problem is why the node is not ready, or "" if it is.
	Problem string `json:"problem,omitempty"`
	// Refused is the ID of the token with which the node was refused, if that is the Problem.
	Refused string `json:"refused,omitempty"`
	// CNI names the plugins of the node's CNI, separated by spaces. Older releases don't report it.
	CNI string `json:"cni,omitempty"`
}

// StatusOf returns the status that a pod of the DaemonSet reports. If its agent is not running, it says why.
func StatusOf(pod *corev1.Pod) Status {
	var s Status
	if json.Unmarshal([]byte(pod.Annotations[StatusAnnotation]), &s) != nil {
		s = Status{Problem: "its pod is starting"}
	}
	if problem := NotRunning(pod); problem != "" {
		s.Problem = problem
	}
	return s
}

// NotRunning returns why a pod with one container is not running, or "" if it is.
func NotRunning(pod *corev1.Pod) string {
	if pod.DeletionTimestamp != nil {
		return "its pod is being deleted"
	}
	for _, c := range pod.Status.ContainerStatuses {
		switch {
		case c.State.Running != nil:
			return ""
		case c.State.Terminated != nil:
			return "its pod has ended: " + c.State.Terminated.Message
		case c.LastTerminationState.Terminated != nil:
			return "its pod has ended: " + c.LastTerminationState.Terminated.Message
		case c.State.Waiting != nil && c.State.Waiting.Message != "":
			return "its pod can't start: " + c.State.Waiting.Message
		}
	}
	return "its pod is starting"
}

// MetadataPatch returns a merge patch that sets labels and annotations, and removes those whose value is nil.
func MetadataPatch(labels, annotations map[string]*string) []byte {
	type metadata struct {
		Labels      map[string]*string `json:"labels,omitempty"`
		Annotations map[string]*string `json:"annotations,omitempty"`
	}
	patch, _ := json.Marshal(map[string]metadata{"metadata": {labels, annotations}}) // strings always encode
	return patch
}
