package cluster

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/state"
)

func TestMemoDerivesOncePerState(t *testing.T) {
	var memo Memo[int]
	calls := 0
	derive := func(state.View) int { calls++; return calls }
	committed, offline := agenttest.ThreeNodes(t).Machine, agenttest.ThreeNodes(t).Machine
	committed.ApplyOnce("a", state.CordonNode{Name: "ams", Cordoned: true})
	offline.ApplyOnce("b", state.CordonNode{Name: "fra", Cordoned: true})
	require.Equal(t, 1, memo.Of(offline.View(), derive))
	require.Equal(t, 1, memo.Of(offline.View(), derive))
	require.Equal(t, 2, memo.Of(committed.View(), derive), "the same index, but another history")
}
