// Package kube is the contract between the agent and the code that talks to a Kubernetes API server. The agent implements [Mesh],
// and the packages below this one implement [Cluster]. So the agent of a plain host links no Kubernetes client.
//
// An agent talks only to the API server of its own cluster. All that the other end of a move needs to know travels in [Move].
package kube

import (
	"net/netip"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/types"
)

// Move describes one move of a kubelet's pod. The source fills it in once, before preflight. Both ends keep it in their journals,
// so its JSON form may only gain optional fields. The target takes ID, UID, Addr, Home, Source and Target from the mesh's committed
// state, and must check everything else.
type Move struct {
	// ID is the ID of the move in the mesh. It is a DNS label.
	ID string `json:"id"`
	// UID and Addr are the pod's UID in the mesh and its address. No move changes them.
	UID  string     `json:"uid"`
	Addr netip.Addr `json:"addr"`
	// Home is the cluster in which the pod started.
	Home   string `json:"home"`
	Source Place  `json:"source"`
	Target Place  `json:"target"`
	// NodeSelector is the labels that the Migration requires of the target node.
	NodeSelector map[string]string `json:"nodeSelector,omitempty"`
	// Migration is the resource that asked for the move. It is in the source cluster, in the pod's namespace.
	Migration Reference `json:"migration"`
	// Pod is the source's Pod object, with its status.
	Pod *corev1.Pod `json:"pod"`

	// AffinityPlanned means that the pod moves in a group, whose plan satisfies its pod affinity. The target can't check that,
	// because the other members have not arrived.
	AffinityPlanned bool `json:"affinityPlanned,omitempty"`
	// APIClient means that the pod has a connection to the source's API server. It is set after [Cluster.Plan].
	APIClient bool `json:"apiClient,omitempty"`
	// Warnings are those of the source's checks.
	Warnings []string `json:"warnings,omitempty"`

	// The remaining fields are set by [Cluster.Plan].

	// TargetName is the name of the target's Pod object. The namespace never changes.
	TargetName string `json:"targetName"`
	// Workload controls the pod. It is nil for a bare pod.
	Workload *Workload `json:"workload,omitempty"`
	// Claims are the pod's PersistentVolumeClaims.
	Claims []Claim `json:"claims,omitempty"`
	// Isolated has the directions in which NetworkPolicies limit the pod, and must also do so at the target.
	Isolated []networkingv1.PolicyType `json:"isolated,omitempty"`
}

// Place is a Kubernetes node.
type Place struct {
	Cluster string `json:"cluster"`
	Node    string `json:"node"` // the name of the Node object
}

// Reference identifies an object in the pod's namespace.
type Reference struct {
	Name string    `json:"name"`
	UID  types.UID `json:"uid"`
}

// CrossesClusters reports whether the pod leaves its cluster.
func (m Move) CrossesClusters() bool { return m.Source.Cluster != m.Target.Cluster }

// RestartsKilled reports whether the pod's restart policies let the kubelet restart each container after SIGKILL.
func (m Move) RestartsKilled() bool {
	for _, c := range m.Pod.Spec.Containers {
		if c.RestartPolicy != nil && *c.RestartPolicy == corev1.ContainerRestartPolicyNever {
			return false
		}
	}
	return m.Pod.Spec.RestartPolicy != corev1.RestartPolicyNever
}

// Replaces reports whether the target's Pod object needs the name of the source's. Then it is created only after pre-copy, once
// the source's is deleted. Any other is created when the move begins.
func (m Move) Replaces() bool { return !m.CrossesClusters() && m.TargetName == m.Pod.Name }

// Findings is the result of a check.
type Findings struct {
	Refusals []Refusal
	Warnings []string // what the move does not keep
}

// Refusal is a reason why a pod can't move, and how to fix that.
type Refusal struct{ Reason, Fix string }

// Refuse adds a refusal.
func (f *Findings) Refuse(reason, fix string) { f.Refusals = append(f.Refusals, Refusal{reason, fix}) }

// Add adds the results of another check.
func (f *Findings) Add(other Findings) {
	f.Refusals, f.Warnings = append(f.Refusals, other.Refusals...), append(f.Warnings, other.Warnings...)
}
