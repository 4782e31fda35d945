package cluster

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube"
)

// Disrupt implements [kube.Source]. It writes to a budget's status what an eviction would, so the two exclude each other.
func (c *cluster) Disrupt(ctx context.Context, m kube.Move, dryRun bool) (refusal string, err error) {
	err = retryConflicts(func() error {
		pod, err := c.sourcePod(ctx, m)
		if pod == nil {
			return err
		}
		var budgets policyv1.PodDisruptionBudgetList
		if err := c.api.List(ctx, &budgets, client.InNamespace(pod.Namespace)); err != nil {
			return err
		}
		selecting := slices.DeleteFunc(budgets.Items, func(b policyv1.PodDisruptionBudget) bool { return !selects(b.Spec.Selector, pod.Labels) })
		for i := range selecting {
			if b := &selecting[i]; !spend(b, pod) {
				refusal = fmt.Sprintf("the move would restart the pod, and the PodDisruptionBudget %s allows no disruption now", b.Name)
				return nil
			}
		}
		for i := 0; i < len(selecting) && !dryRun && err == nil; i++ {
			err = c.api.Status().Update(ctx, &selecting[i])
		}
		return err
	})
	return refusal, err
}

// spend enters a pod's disruption in a budget, and reports whether that allows it.
func spend(b *policyv1.PodDisruptionBudget, pod *corev1.Pod) bool {
	s, policy := &b.Status, b.Spec.UnhealthyPodEvictionPolicy
	ready := slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool { return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue })
	switch _, entered := s.DisruptedPods[pod.Name]; {
	case !ready && policy != nil && *policy == policyv1.AlwaysAllow:
		return true
	case s.ObservedGeneration < b.Generation:
		return false
	case !ready || entered: // it does not count as healthy
		return s.DisruptionsAllowed > 0 || s.DesiredHealthy > 0 && s.CurrentHealthy >= s.DesiredHealthy
	case s.DisruptionsAllowed <= 0:
		return false
	}
	if s.DisruptedPods == nil {
		s.DisruptedPods = map[string]metav1.Time{}
	}
	s.DisruptedPods[pod.Name] = metav1.Now()
	s.DisruptionsAllowed--
	return true
}
