package room

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/state"
)

type fixed struct {
	cluster.State
	view state.View
}

func (f fixed) View() state.View { return f.view }

func TestEachNodeIsTriedOnceAndThenTheUserIsTold(t *testing.T) {
	v := state.New().View()
	apply := func(c state.Command) {
		var r state.Result
		v, r = v.Try(c)
		require.True(t, r.OK, r.Reason)
	}
	apply(state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")})
	for _, name := range []string{"ams", "fra", "nyc"} {
		apply(state.RegisterNode{Node: state.Node{Name: name, Site: name, Version: state.VersionWithLevel("v", state.LevelSleep)}})
	}
	apply(state.RaiseFeatureLevel{Level: state.LevelSleep, NewMesh: true})
	layer := state.Digest("sha256:" + strings.Repeat("0", 64))
	apply(state.CreatePod{Name: "web", UID: "u", Node: "ams", Manifest: []byte("{}"), Containers: []state.Container{{Name: "main", Layers: []state.Digest{layer}}}})
	apply(state.ReportSleep{Node: "ams", UID: "u", Epoch: 1, Sleep: &state.Sleep{NeedsRoom: true}})

	var tried, told []string
	f := Finder{
		State: fixed{view: v}, Readiness: func() cluster.Readiness { return nil }, Measured: func() (none state.Measurements) { return none },
		Move: func(_ context.Context, _ state.Pod, node string) error {
			tried = append(tried, node)
			return errors.New("too little memory")
		},
		Emit: func(e events.Event) { told = append(told, e.Reason+": "+e.Message) },
	}
	f.place(t.Context(), v.NeedingRoom()[0])
	require.ElementsMatch(t, []string{"fra", "nyc"}, tried)
	require.Equal(t, []string{"WakeBlocked: ams lacks the memory to wake it, and its move has failed: too little memory"}, told)
}
