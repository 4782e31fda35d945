package podapi

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/state"
)

func TestDescribeOutage(t *testing.T) {
	v := agenttest.ThreeNodes(t, "redis").Machine.View()
	redis, _ := v.Pod("redis")
	plain, _ := v.Pod("plain")
	require.Contains(t, new(Pods).describeOutage(v, plain, agenttest.Away("fra")), "it waits for fra: without the annotation drover.dev/failover")
	stopped, deleting := redis, redis
	stopped.Stopped, deleting.Deleting = true, true
	require.Equal(t, "it is stopped, and its data stays on fra until that node is back", new(Pods).describeOutage(v, stopped, agenttest.Away("fra")))
	require.Equal(t, "it will be removed when fra is back", new(Pods).describeOutage(v, deleting, agenttest.Away("fra")))
	require.Equal(t, "if fra is not back before its lease expires, it restarts on nyc", new(Pods).describeOutage(v, redis, agenttest.Away("fra", "ams")))
	require.Equal(t, "no other node can take it yet: ams: it does not answer, nyc: it does not answer",
		new(Pods).describeOutage(v, redis, agenttest.Away("ams", "fra", "nyc")))
	large, all := agenttest.ThreeNodes(t, "redis"), []string{"ams", "fra", "nyc"}
	for i := range 300 {
		all = append(all, fmt.Sprintf("x%d", i))
		r := large.Machine.Apply(state.RegisterNode{Node: state.Node{Name: all[len(all)-1], Site: "x"}})
		require.True(t, r.OK, r.Reason)
	}
	require.Equal(t, "no other node can take it yet: ams: it does not answer, nyc: it does not answer, "+
		"x0: it does not answer and 299 more, see drover pod explain redis", new(Pods).describeOutage(large.Machine.View(), redis, agenttest.Away(all...)))
	l := agenttest.ThreeNodes(t, "redis")
	for _, c := range []state.Command{
		state.Reserve{Migration: "m1", Pod: "redis", Source: "fra", Target: "nyc"}, state.Activate{Migration: "m1", Node: "nyc", Epoch: 2},
	} {
		require.True(t, l.Machine.Apply(c).OK)
	}
	v = l.Machine.View()
	moving, _ := v.Pod("redis")
	require.Equal(t, "if nyc is not back before its lease expires, it resumes on fra from the copy that its move left there",
		new(Pods).describeOutage(v, moving, agenttest.Away("nyc")))
}
