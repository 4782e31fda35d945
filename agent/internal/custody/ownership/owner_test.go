package ownership

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/state"
)

// A server that is cut off from the leader learns through another server that its move is done. Its own view still places the
// pod here, with no local copy. Starting the pod would run it twice.
func TestStillOwnsIgnoresStaleView(t *testing.T) {
	before, after := agenttest.Placed(t)
	pod, _ := before.Pod("redis")
	for name, c := range map[string]struct {
		views []state.View
		ours  bool
	}{
		"gone":  {[]state.View{before, after}, false},
		"there": {[]state.View{before, before}, true},
	} {
		p := &Owner{Node: &node.Node{Name: "ams1"}, State: &agenttest.Lagging{Views: agenttest.Views{Next: c.views}}}
		ours, err := p.StillOwns(t.Context(), pod)
		require.NoError(t, err, name)
		require.Equal(t, c.ours, ours, name)
	}
	p := &Owner{Node: &node.Node{Name: "ams1"}, State: agenttest.NoQuorum{}}
	_, err := p.StillOwns(t.Context(), pod)
	require.ErrorContains(t, err, "checking that this node still owns pod redis")
}

// A pod starts over only if the mesh has committed that its state is lost, and only in the epoch of that decision.
func TestStartsOver(t *testing.T) {
	origin := func(kind state.OriginKind, epoch uint64) *state.Origin {
		return &state.Origin{Kind: kind, Epoch: epoch}
	}
	for _, c := range []struct {
		name string
		pod  state.Pod
		want bool
	}{
		{"new pod", state.Pod{Epoch: 1}, false},
		{"moved", state.Pod{Epoch: 2}, false},
		{"lost", state.Pod{Epoch: 2, Origin: origin(state.OriginImage, 2)}, true},
		{"lost, and moved since", state.Pod{Epoch: 3, Origin: origin(state.OriginImage, 2)}, false},
		{"resumed from a frozen copy", state.Pod{Epoch: 3, Origin: origin(state.OriginFrozen, 3)}, false},
	} {
		t.Run(c.name, func(t *testing.T) { require.Equal(t, c.want, StartsOver(c.pod)) })
	}
}
