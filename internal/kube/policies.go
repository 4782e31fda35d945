package kube

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"

	"github.com/drover-mesh/drover/internal/kube/annotation"
	"github.com/drover-mesh/drover/state"
)

// Policies follows the network policies of this node's cluster.
type Policies interface {
	// Run runs until ctx ends. It calls changed when Scope may have, and unenforced with the number of this node's moved pods that a
	// policy of another API may select.
	Run(ctx context.Context, mesh Viewer, changed func(), unenforced func(pods int))
	// Scope returns what drover must enforce. moving has the moves from and to this node, which v may not show yet.
	Scope(ctx context.Context, v state.View, moving []Move) (PolicyScope, error)
}

// PolicyScope is the NetworkPolicies that may select a moved pod, and all that they refer to. It is zero if there are none.
type PolicyScope struct {
	Policies []networkingv1.NetworkPolicy
	// Moved has the pods that the cluster's own enforcer can't see, by their UID in the mesh. Some have left the cluster.
	Moved map[string]corev1.Pod
	// Others are the remaining pods. Like those in Moved, each has an address of its own.
	Others []corev1.Pod
	// Namespaces has the labels of each.
	Namespaces map[string]map[string]string
}

// RanIn reports whether the pod has run in this very Namespace. One that is younger than the pod may belong to another tenant
// with the same name. It counts only if it accepts pods from other clusters, and so may be where the pod moved to.
func RanIn(pod state.Pod, cluster string, namespace *corev1.Namespace) bool {
	k := pod.Kubernetes
	if k == nil || k.Namespace != namespace.Name || !slices.Contains(k.Clusters, cluster) {
		return false
	}
	return !namespace.CreationTimestamp.After(pod.Created) || cluster != k.Home() && namespace.Annotations[annotation.AcceptFrom] != ""
}

// ToleratesPolicyGaps reports whether a cluster's administrator lets the pods of a namespace move although a policy would not hold.
func ToleratesPolicyGaps(namespace *corev1.Namespace) bool {
	value := namespace.Annotations[annotation.NetworkPolicy]
	return value == annotation.BestEffort || value == annotation.Ignore
}

// AddPolicyGap refuses a move because a policy would not hold, or warns if that is tolerated. fix may be empty.
func (f *Findings) AddPolicyGap(cluster string, namespace *corev1.Namespace, reason, fix string) {
	if ToleratesPolicyGaps(namespace) {
		f.Warnings = append(f.Warnings, reason)
		return
	}
	if fix != "" {
		fix += "; or, "
	}
	f.Refuse(reason, fmt.Sprintf("%sto accept that, in cluster %s: kubectl annotate namespace %s %s=%s", fix, cluster, namespace.Name, annotation.NetworkPolicy, annotation.BestEffort))
}
