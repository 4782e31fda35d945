package controller

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/kubetest"
)

func (m *testMesh) OpenGroup(_ context.Context, r kube.Request, pods []corev1.Pod, _ bool) ([]string, error) {
	if r.Cluster != "west" {
		return nil, api.Errorf(api.FailedPrecondition, "", "no node has room")
	}
	return slices.Repeat([]string{"fra"}, len(pods)), nil
}

func (m *testMesh) AbortGroup(_ context.Context, id, reason string) error {
	m.aborted = append(m.aborted, id+": "+reason)
	return nil
}

func TestTogetherStartsAllPodsAndOneRefusalAbortsThem(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		for i := range parallelPods {
			require.NoError(t, f.api.Create(t.Context(), kubetest.Pod(fmt.Sprint("web-", i), "ams")))
		}
		spec := v1alpha1.MigrationSpec{Selector: &metav1.LabelSelector{MatchLabels: f.pod.Labels}, Together: true}
		refused := f.lead(f.create("full", spec)).Status
		require.Equal(t, "Refused: no node has room", fmt.Sprintf("%s: %s", refused.Phase, refused.Message))

		spec.Target = v1alpha1.Target{Cluster: "west", NodeSelector: map[string]string{"disk": "ssd"}}
		m := f.lead(f.lead(f.create("all", spec)))
		require.Len(t, m.Status.Pods, parallelPods+1)
		var last call
		for _, pod := range m.Status.Pods {
			require.NotEmpty(t, pod.Migration, "no member may wait for its turn")
			f.reconcile(&v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: pod.Migration}})
			last = <-f.mesh.calls
			require.Equal(t, []string{groupID(m), "west", "fra"}, []string{last.Options.Group, last.Cluster, last.Node})
			require.Empty(t, last.NodeSelector)
		}
		f.lead(m)
		require.Empty(t, f.mesh.aborted)

		last.result <- api.Errorf(api.FailedPrecondition, "", "it uses a GPU")
		f.lead(f.after(time.Second, m))
		require.Equal(t, []string{groupID(m) + ": pod web-2: it uses a GPU"}, f.mesh.aborted)
	})
}

func TestOnlyDroversOwnCordonIsLifted(t *testing.T) {
	for _, byAdmin := range []bool{false, true} {
		node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "ams"}, Spec: corev1.NodeSpec{Unschedulable: byAdmin}}
		r := requests{kubetest.Client(t, node)}
		for _, cordoned := range []bool{true, true, false} {
			require.NoError(t, r.Cordon(t.Context(), "ams", cordoned))
			require.NoError(t, r.api.Get(t.Context(), client.ObjectKey{Name: "ams"}, node))
			require.Equal(t, cordoned || byAdmin, node.Spec.Unschedulable)
		}
		require.Empty(t, node.Annotations)
	}
}
