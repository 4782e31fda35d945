package controller

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/kubetest"
)

// lead lets the leader look at a Migration, and returns the result.
func (f *fixture) lead(m *v1alpha1.Migration) *v1alpha1.Migration {
	_, err := f.leader.Reconcile(f.t.Context(), reconcile.Request{NamespacedName: client.ObjectKeyFromObject(m)})
	require.NoError(f.t, err)
	return f.after(0, m)
}

func TestLeaderEndsWhatNoAgentTakes(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		require.NoError(t, f.api.Create(t.Context(), kubetest.Pod("pending", "")))
		require.NoError(t, f.api.Create(t.Context(), kubetest.Pod("windows", "fra")))
		for pod, want := range map[string]string{"none": "there is no pod none", "pending": "not scheduled", "windows": "fra has no drover agent"} {
			require.Contains(t, f.lead(f.create(pod, v1alpha1.MigrationSpec{Pod: pod})).Status.Message, want)
		}
		replaced := f.reconcile(f.create("replaced", v1alpha1.MigrationSpec{Pod: "web", PodUID: "earlier"}))
		require.Contains(t, f.lead(replaced).Status.Message, "has been replaced")

		m := f.create("silent", v1alpha1.MigrationSpec{Pod: "web", TTLSecondsAfterFinished: new(int32(60))})
		require.Empty(t, f.lead(m).Status.Phase)
		require.Equal(t, v1alpha1.ReasonUnavailable, f.lead(f.after(claimTimeout+time.Second, m)).Status.Reason)
		require.NotNil(t, f.lead(m))
		require.Nil(t, f.lead(f.after(time.Minute, m)))
	})
}

func TestLostNodeReleasesItsMigrationOnceTheMeshHasDecided(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		m := f.reconcile(f.create("m", v1alpha1.MigrationSpec{Pod: "web"}))
		f.mesh.Adopt(f.pod)
		complete := f.mesh.Reserve(m.MoveID(), "web", "east-nyc")
		f.stop()
		require.NoError(t, f.api.Delete(t.Context(), m))
		require.NoError(t, f.api.Delete(t.Context(), &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "ams"}}))
		require.Equal(t, v1alpha1.Running, f.lead(m).Status.Phase)
		complete("web")
		require.Equal(t, "web runs on east/nyc", f.lead(m).Status.Message)
		require.Nil(t, f.lead(m))
	})
}

func TestDeletedMigrationDoesNotWaitForeverForItsAgent(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		m := f.reconcile(f.create("m", v1alpha1.MigrationSpec{Pod: "web"}))
		f.stop()
		require.NoError(t, f.api.Delete(t.Context(), m))
		require.Equal(t, v1alpha1.Running, f.lead(m).Status.Phase)
		require.Equal(t, v1alpha1.Failed, f.lead(f.after(cancelTimeout+time.Second, m)).Status.Phase)
		require.Nil(t, f.lead(m))
	})
}

func TestSelectorMovesAFewPodsAtATimeAndCancelsTheRest(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		elsewhere := kubetest.Pod("elsewhere", "ams")
		elsewhere.Namespace = "bank"
		pods := []*corev1.Pod{elsewhere, kubetest.Pod("arrived", "nyc")}
		for i := range 4 {
			pods = append(pods, kubetest.Pod(fmt.Sprint("web-", i), "ams"))
		}
		for _, pod := range pods {
			require.NoError(t, f.api.Create(t.Context(), pod))
		}
		children := func() []v1alpha1.Migration {
			var list v1alpha1.MigrationList
			require.NoError(t, f.api.List(t.Context(), &list))
			return list.Items[1:]
		}
		m := f.lead(f.lead(f.lead(f.create("all", v1alpha1.MigrationSpec{
			Selector: &metav1.LabelSelector{MatchLabels: f.pod.Labels}, Target: v1alpha1.Target{Node: "nyc"},
		}))))
		require.Equal(t, "0 of 5 pods have moved", m.Status.Message)
		require.Len(t, children(), parallelPods)

		f.reconcile(&children()[0])
		c := <-f.mesh.calls
		require.Equal(t, "nyc", c.Node)
		c.result <- nil
		f.after(time.Second, m)
		require.Equal(t, "1 of 5 pods have moved", f.lead(m).Status.Message)
		require.Len(t, children(), parallelPods+1)

		require.NoError(t, f.api.Delete(t.Context(), m))
		m = f.lead(f.lead(m))
		require.Equal(t, v1alpha1.Cancelled, m.Status.Phase)
		require.Len(t, children(), 1)
		require.Nil(t, f.lead(m))
	})
}

func TestReadinessIsReportedOnlyWhenItChanges(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		report := func(node string) {
			r := readiness{pods: f.api, self: kube.Place{Cluster: "east", Node: node}, mesh: f.mesh}
			_, err := r.Reconcile(t.Context(), reconcile.Request{NamespacedName: client.ObjectKeyFromObject(f.pod)})
			require.NoError(t, err)
		}
		report("ams") // it has never moved
		f.mesh.Adopt(f.pod)
		report("nyc") // only a placeholder is there
		require.Empty(t, f.mesh.reported)
		report("ams")
		f.pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
		require.NoError(t, f.api.Status().Update(t.Context(), f.pod))
		report("ams")
		require.Equal(t, []bool{false}, f.mesh.reported)
	})
}
