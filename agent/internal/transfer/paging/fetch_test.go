package paging

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// A pod is stopped permanently if the node with the rest of its memory was removed, so that must never be a guess.
func TestSourceRemovedNeedsCurrentView(t *testing.T) {
	mesh := agenttest.ThreeNodes(t)
	plan := migrate.Plan{ID: "m-1", Source: "fra", Target: "nyc"}
	require.False(t, removed(state.View{}, plan), "a new agent has no state yet")
	for _, c := range []state.Command{
		state.Reserve{Migration: "m-1", Pod: "plain", Source: "fra", Target: "nyc"},
		state.Activate{Migration: "m-1", Node: "nyc", Epoch: 2},
	} {
		r := mesh.Machine.Apply(c)
		require.True(t, r.OK, r.Reason)
		require.False(t, removed(mesh.Machine.View(), plan))
	}
	r := mesh.Machine.Apply(state.ForgetNode{Name: "fra", DeletePods: true, At: time.Unix(2000, 0)})
	require.True(t, r.OK, r.Reason)
	require.True(t, removed(mesh.Machine.View(), plan))
}
