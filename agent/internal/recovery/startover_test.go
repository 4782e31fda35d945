package recovery

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/task"
	"github.com/drover-mesh/drover/state"
)

// A node that is back removes what it has of a pod that is none of its business any more, and nothing that is.
func TestWhatConcernsANodeThatIsBack(t *testing.T) {
	l := agenttest.ThreeNodes(t, "redis")
	v := func() state.View { return l.Machine.View() }
	require.True(t, concerns(v(), "fra", "u-redis"))
	require.False(t, concerns(v(), "nyc", "u-redis"))
	apply := func(c state.Command) {
		t.Helper()
		r := l.Machine.Apply(c)
		require.True(t, r.OK, "%T: %s", c, r.Reason)
	}
	at := time.Unix(1000, 0)
	apply(state.Failover{UID: "u-redis", Epoch: 1, From: "fra", To: "nyc", Term: 3, At: at})
	require.False(t, concerns(v(), "fra", "u-redis"))
	require.True(t, concerns(v(), "fra", "u-plain"), "it waits for fra")
	require.False(t, concerns(v(), "fra", "u-unknown"))

	apply(state.Reserve{Migration: "m1", Pod: "redis", Source: "nyc", Target: "fra"})
	require.True(t, concerns(v(), "fra", "u-redis"), "it is on its way to here")
	apply(state.Activate{Migration: "m1", Node: "fra", Epoch: 3})
	require.True(t, concerns(v(), "nyc", "u-redis"), "its frozen copy may be needed")
	apply(state.AbortAndFailover{Migration: "m1", UID: "u-redis", Epoch: 3, From: "fra", To: "nyc", Term: 3, At: at})
	require.True(t, concerns(v(), "nyc", "u-redis"), "it goes on from the frozen copy")
	require.False(t, concerns(v(), "fra", "u-redis"), "whatever ran here is stale")
}

func TestTroubleIsToldOnceUntilItChanges(t *testing.T) {
	p := &Recovery{}
	require.False(t, p.recordError("u1", nil))
	require.True(t, p.recordError("u1", errors.New("no image")))
	require.False(t, p.recordError("u1", errors.New("no image")))
	require.True(t, p.recordError("u1", errors.New("no lease")))
	require.False(t, p.recordError("u1", nil))
	require.Empty(t, p.lastErrors)
}

func TestAfterARebootAPodWaitsAWhileForItsStandby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, gone := agenttest.ThreeNodes(t).Machine.View(), []string{"nyc"}
		p := &Recovery{Node: &node.Node{Name: "fra"}, State: &agenttest.Views{Next: []state.View{v}}, Started: time.Now(), Readiness: func() cluster.Readiness { return agenttest.Away(gone...) }}
		at := func(s state.Standby) string {
			there, err := p.failsOverToStandby(state.Pod{Failover: state.FailoverStandby, Standby: &s})
			if err != nil {
				return err.Error()
			}
			return map[bool]string{true: s.Node, false: "anew"}[there]
		}
		const waits = "waiting for nyc, which has its standby: it does not answer"
		require.Equal(t, "anew", at(state.Standby{}))
		require.Equal(t, "anew", at(state.Standby{Node: "fra", Checkpoint: "s-1"}), "it has just moved here")
		require.Equal(t, "ams", at(state.Standby{Node: "ams", Checkpoint: "s-1"}))
		require.Equal(t, waits, at(state.Standby{Node: "nyc", Checkpoint: "s-1"}))
		require.True(t, task.Sleep(t.Context(), standbyBootTimeout))
		require.Equal(t, "anew", at(state.Standby{Node: "nyc", Checkpoint: "s-1"}))
		require.Equal(t, waits, at(state.Standby{Node: "nyc", Checkpoint: "s-1", CommitsOutput: true}))
	})
}
