package cluster

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/kubetest"
)

func TestARestartUsesUpADisruption(t *testing.T) {
	a, b, unready := kubetest.Pod("a", "ams"), kubetest.Pod("b", "ams"), kubetest.Pod("unready", "ams")
	ready := []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
	a.Status.Conditions, b.Status.Conditions, unready.Status.Conditions = ready, ready, nil
	c := &cluster{api: kubetest.Client(t, a, b, unready, &policyv1.PodDisruptionBudget{
		ObjectMeta: metav1.ObjectMeta{Name: "db", Namespace: a.Namespace}, Spec: policyv1.PodDisruptionBudgetSpec{Selector: &metav1.LabelSelector{}},
		Status: policyv1.PodDisruptionBudgetStatus{DisruptionsAllowed: 1, CurrentHealthy: 2, DesiredHealthy: 1},
	})}
	refusal := func(pod *corev1.Pod, dryRun bool) string {
		why, err := c.Disrupt(t.Context(), kube.Move{Pod: pod, Source: kube.Place{Node: "ams"}}, dryRun)
		require.NoError(t, err)
		return why
	}
	require.Empty(t, refusal(b, true))
	require.Empty(t, refusal(unready, false))
	require.Empty(t, refusal(a, false))
	require.Empty(t, refusal(a, false), "a second attempt needs no second disruption")
	require.Contains(t, refusal(b, false), "PodDisruptionBudget db")
}
