package recovery

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/ownership"
	"github.com/drover-mesh/drover/state"
)

// A pod that moves away between the check and the lock must not be started here: it runs elsewhere. There is no driver in
// this test, so an attempt would crash.
func TestPodThatHasJustLeftIsNotStarted(t *testing.T) {
	before, after := agenttest.Placed(t)
	n, mesh := &node.Node{Name: "ams1"}, &agenttest.Views{Next: []state.View{before, before, after}}
	rc := &Recovery{Node: n, State: mesh, Owner: &ownership.Owner{Node: n, State: mesh}}
	require.NoError(t, rc.reconcile(t.Context(), func(string) bool { return false }))
	require.False(t, rc.Owner.Busy("u1"))
}
