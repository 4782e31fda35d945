package recovery

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// A node that returns removes its copy of a pod only if it has no duty for that pod.
func TestDutiesOfReturningNode(t *testing.T) {
	l := agenttest.ThreeNodes(t, "redis")
	v := func() state.View { return l.Machine.View() }
	require.True(t, hasDuty(v(), "fra", "u-redis"))
	require.False(t, hasDuty(v(), "nyc", "u-redis"))
	apply := func(c state.Command) {
		t.Helper()
		r := l.Machine.Apply(c)
		require.True(t, r.OK, "%T: %s", c, r.Reason)
	}
	at := time.Unix(1000, 0)
	apply(state.Failover{UID: "u-redis", Epoch: 1, From: "fra", To: "nyc", Term: 3, At: at})
	require.False(t, hasDuty(v(), "fra", "u-redis"))
	require.True(t, hasDuty(v(), "fra", "u-plain"), "it waits for fra")
	require.False(t, hasDuty(v(), "fra", "u-unknown"))

	apply(state.Reserve{Migration: "m1", Pod: "redis", Source: "nyc", Target: "fra"})
	require.True(t, hasDuty(v(), "fra", "u-redis"), "it is moving to fra")
	apply(state.Activate{Migration: "m1", Node: "fra", Epoch: 3})
	require.True(t, hasDuty(v(), "nyc", "u-redis"), "its frozen copy may be needed")
	apply(state.AbortAndFailover{Migration: "m1", UID: "u-redis", Epoch: 3, From: "fra", To: "nyc", Term: 3, At: at})
	require.True(t, hasDuty(v(), "nyc", "u-redis"), "it resumes from the frozen copy")
	require.False(t, hasDuty(v(), "fra", "u-redis"), "whatever ran here is stale")
}

func TestErrorIsLoggedOnceUntilItChanges(t *testing.T) {
	p := &Recovery{}
	require.False(t, p.recordError("u1", nil))
	require.True(t, p.recordError("u1", errors.New("no image")))
	require.False(t, p.recordError("u1", errors.New("no image")))
	require.True(t, p.recordError("u1", errors.New("no lease")))
	require.False(t, p.recordError("u1", nil))
	require.Empty(t, p.lastErrors)
}

func TestRebootedPodWaitsForItsStandby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, gone := agenttest.ThreeNodes(t).Machine.View(), []string{"nyc"}
		p := &Recovery{
			Node: &node.Node{Name: "fra"}, State: &agenttest.Views{Next: []state.View{v}}, Started: time.Now(),
			Readiness: func() cluster.Readiness { return agenttest.Away(gone...) },
		}
		at := func(pod state.Standby) string {
			remote, err := p.failsOverToStandby(state.Pod{Failover: state.FailoverStandby, Standby: &pod})
			if err != nil {
				return err.Error()
			}
			return map[bool]string{true: pod.Node, false: "restart"}[remote]
		}
		const waiting = "waiting for nyc, which has its standby: it does not answer"
		require.Equal(t, "restart", at(state.Standby{}))
		require.Equal(t, "restart", at(state.Standby{Node: "fra", Checkpoint: "s-1"}), "it has just moved here")
		require.Equal(t, "ams", at(state.Standby{Node: "ams", Checkpoint: "s-1"}))
		require.Equal(t, waiting, at(state.Standby{Node: "nyc", Checkpoint: "s-1"}))
		require.True(t, task.Sleep(t.Context(), standbyBootTimeout))
		require.Equal(t, "restart", at(state.Standby{Node: "nyc", Checkpoint: "s-1"}))
		require.Equal(t, waiting, at(state.Standby{Node: "nyc", Checkpoint: "s-1", CommitsOutput: true}))
	})
}
