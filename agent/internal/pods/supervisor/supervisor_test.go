package supervisor

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/state"
)

// A pod that moves away between the request and the lock must not be removed: it runs elsewhere. There is no runtime in this
// test, so an attempt would crash.
func TestPodThatHasJustLeftIsNotRemoved(t *testing.T) {
	before, after := agenttest.Placed(t)
	stale, _ := before.Pod("redis")
	su := &Supervisor{Owner: &ownership.Owner{Node: &node.Node{Name: "ams1"}, State: &agenttest.Views{Next: []state.View{after}}}}
	require.Equal(t, api.Unavailable, api.AsError(su.Remove(t.Context(), stale)).Code)
	require.False(t, su.Owner.Busy("u1"))
}
