package controller

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/internal/kube"
)

func groupID(m *v1alpha1.Migration) string { return "g-" + string(m.UID) }

// groupOf returns the group that the pods of a Migration join, or "". A single pod needs none.
func groupOf(m *v1alpha1.Migration) string {
	if !m.Spec.Together || len(m.Status.Pods) < 2 {
		return ""
	}
	return groupID(m)
}

// openGroup returns a target for each pod. They are empty unless the pods move together.
func (l *leader) openGroup(ctx context.Context, m *v1alpha1.Migration, pods []corev1.Pod) (nodes []string, err error) {
	if !m.Spec.Together {
		return make([]string, len(pods)), nil
	}
	to := m.Spec.Target
	return l.mesh.OpenGroup(ctx, kube.Request{ID: groupID(m), Cluster: to.Cluster, Node: to.Node, NodeSelector: to.NodeSelector}, pods, m.Spec.DryRun)
}

// abortBrokenGroup keeps the members of a group from waiting for one that has failed before it could join.
func (l *leader) abortBrokenGroup(ctx context.Context, m *v1alpha1.Migration) error {
	if groupOf(m) == "" || m.Spec.DryRun {
		return nil
	}
	for _, pod := range m.Status.Pods {
		if pod.Phase.Finished() && !pod.Phase.OK() {
			return l.mesh.AbortGroup(ctx, groupID(m), fmt.Sprintf("pod %s: %s", pod.Name, pod.Message))
		}
	}
	return nil
}
