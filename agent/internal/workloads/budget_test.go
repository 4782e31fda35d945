package workloads

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/workloads/budget"
	"github.com/drover-mesh/drover/state"
)

func TestABudgetCountsReadyPods(t *testing.T) {
	simulateLatest(t, func(t *testing.T, m *simMesh) {
		m.apply(state.ObjectStatefulSet, "db", three("v1"))
		allows := func(spec, pod string) bool {
			m.put(m.draft(state.ObjectBudget, "db", "", "selector: {}, "+spec))
			_, err := budget.Check(m.View(), m.pod(pod), m.readiness())
			return err == nil
		}
		abort := m.beginMove(m.pod("db-1"))
		for spec, want := range map[string]bool{"minAvailable: 2": true, "minAvailable: 67%": false, "maxUnavailable: 1%": true, "maxUnavailable: 0": false} {
			require.Equal(t, want, allows(spec, "db-0"), spec)
		}
		abort()
		m.cutOff(m.pod("db-2").Node)
		require.False(t, allows("maxUnavailable: 1", "db-0"))
		require.True(t, allows("maxUnavailable: 1", "db-2"))
		require.False(t, allows("maxUnavailable: 0", "db-2"))
		require.True(t, allows("maxUnavailable: 0, unhealthyPodEvictionPolicy: AlwaysAllow", "db-2"))
	})
}

func TestTwoStopsDoNotShareOneDisruption(t *testing.T) {
	simulateLatest(t, func(t *testing.T, m *simMesh) {
		m.apply(state.ObjectStatefulSet, "db", three("v1"))
		m.apply(state.ObjectBudget, "db", "selector: {}, maxUnavailable: 1")
		before := m.View()
		for i, p := range before.Pods() {
			relied, err := budget.Check(before, p, m.readiness())
			require.NoError(t, err)
			r, err := m.Propose(t.Context(), state.DisruptPod{Name: p.Name, UID: p.UID, WhileReady: relied})
			require.NoError(t, err)
			require.Equal(t, i == 0, r.OK, r.Reason)
		}
	})
}

func TestABudgetDelaysNoUpdateFailoverOrDeletion(t *testing.T) {
	simulateLatest(t, func(t *testing.T, m *simMesh) {
		m.apply(state.ObjectBudget, "db", "selector: {}, maxUnavailable: 0")
		for _, image := range []string{"v1", "v2"} {
			m.apply(state.ObjectStatefulSet, "db", "template: {metadata: {annotations: {drover.dev/failover: restart}}, spec: {"+runs(image)+"}}")
			require.Equal(t, []string{image}, m.images())
		}
		failovers, _ := state.Failovers(m.View(), state.Loss{Nodes: m.nodes(), At: time.Now()})
		require.Len(t, failovers, 1)
		m.apply(state.ObjectStatefulSet, "db", replicas(0, runs("v2")))
		require.Empty(t, m.names())
	})
}
