package workloads

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
)

// askedNodes notes whom the controller asks.
type askedNodes struct {
	*simMesh
	asked []string
}

func (n *askedNodes) Pods(ctx context.Context, node string) ([]api.Pod, error) {
	n.locked(func() { n.asked = append(n.asked, node) })
	return n.simMesh.Pods(ctx, node)
}

func TestNodesThatReportAreAskedOnlyBeforeAChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, time.Second)
		m.must(state.RaiseFeatureLevel{Level: state.LevelWorkloads})
		stop := m.start()
		m.apply(state.ObjectDeployment, "web", "replicas: 3,"+templated(runs("v1")))
		stop()

		all, nodes := []string{"ams", "fra", "nyc"}, &askedNodes{simMesh: m}
		c := &Controller{Node: "ams", State: m, Nodes: nodes, Readiness: m.readiness, reports: new(reports)}
		sent, reporters := 0, map[string]*reporter{}
		for _, node := range all {
			reporters[node] = &reporter{node: node, state: m, send: func(ctx context.Context, _ string, report []byte) error {
				m.locked(func() { sent++ })
				return c.reports.put(ctx, m.View(), node, report)
			}}
			go reporters[node].run(t.Context())
		}
		report := func() int {
			for node, r := range reporters {
				pods, err := m.Pods(t.Context(), node)
				require.NoError(t, err)
				r.note(m.View(), pods)
			}
			<-time.After(time.Minute)
			synctest.Wait()
			return sent
		}
		var seen observations
		asks := func() []string {
			nodes.asked = nil
			seen = c.observe(t.Context(), workloadsOf(m.View()), seen, time.Now())
			return nodes.asked
		}
		require.ElementsMatch(t, all, asks(), "older agents don't report")
		require.Equal(t, 3, report())
		require.Equal(t, 3, report(), "nothing has changed")
		require.Empty(t, asks())
		for _, p := range m.View().Pods() {
			require.NotZero(t, seen.pods[p.UID].readySince)
		}

		victim := m.View().PodsAt("ams")[0]
		reporters["fra"].note(m.View(), []api.Pod{{UID: victim.UID, Epoch: victim.Epoch, Phase: api.PodFailed}})
		synctest.Wait()
		for range 20 { // nodes are read in random order
			asks()
			require.Equal(t, api.PodRunning, seen.pods[victim.UID].Phase, "a node speaks only for its own pods")
		}

		m.must(readiness(m.View().PodsAt("fra")[0], false))
		require.Equal(t, []string{"fra"}, asks(), "the state is newer than its report")
		require.Equal(t, 5, report())
		m.elect("ams")
		require.Equal(t, 8, report(), "a new term needs new reports")
		require.Empty(t, asks())

		m.silent = "nyc"
		m.put(m.draft(state.ObjectDeployment, "web", "", "replicas: 3,"+templated(runs("v2"))))
		require.ElementsMatch(t, all, asks())
		require.Len(t, seen.pods, 2, "the report of a silent node does not count")
	})
}

func FuzzPodReport(f *testing.F) {
	f.Add([]byte(`{"basis":1,"pods":[{"uid":"u","epoch":1,"phase":"Running","containers":[{"name":"a"}]}]}`))
	v, _ := state.View{}.Try(state.RegisterNode{Node: state.Node{Name: "ams", Site: "ams"}})
	f.Fuzz(func(t *testing.T, encoded []byte) {
		var all reports
		err := all.put(t.Context(), v, "ams", encoded)
		_, stored := all.byNode["ams"]
		require.Equal(t, err == nil, stored)
		_ = all.put(t.Context(), v, "stranger", encoded) // refused or ignored
		require.NotContains(t, all.byNode, "stranger")
	})
}
