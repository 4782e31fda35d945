package images

import (
	"log/slog"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// The image of a pod is on its node alone. The node that would start the pod if that were lost has it before.
func TestLayersAreWhereAPodWouldBegin(t *testing.T) {
	s, fra := agenttest.NewRegistry(t), agenttest.NewLayerStore(t)
	s.Push(t, "tool:1", runtime.GOARCH, 2)
	image := s.Pull(t, fra, "tool:1")
	asked := s.Asked.Load()
	l := agenttest.ThreeNodes(t, "redis")
	r := l.Machine.Apply(state.CreatePod{
		Name: "tool", UID: "u-tool", Manifest: []byte(`{}`), Node: "fra", Failover: state.FailoverRestart,
		Containers: []state.Container{{Name: "main", Image: "tool:1", Layers: image.Layers}},
	})
	require.True(t, r.OK, r.Reason)
	peers := &agenttest.Peers{Names: []string{"fra"}, Stores: map[string]*volumes.Store{"fra": fra}}
	node := func(name string) *Fetcher {
		return NewFetcher(name, agenttest.NewLayerStore(t), peers, imagesOf(t, s, peers).registries, slog.New(slog.DiscardHandler))
	}
	ams, nyc := node("ams"), node("nyc")
	require.NoError(t, nyc.prefetch(t.Context(), l.Machine.View(), agenttest.Away()))
	require.Empty(t, peers.Asked, "ams would have it")
	err := ams.prefetch(t.Context(), l.Machine.View(), agenttest.Away())
	require.ErrorContains(t, err, "pod redis: no node has layer", "which is no reason to do without the others")
	require.NotContains(t, err.Error(), "pod plain", "it waits for fra")
	requireLayers(t, ams, made(s, "tool:1", image))

	err = nyc.prefetch(t.Context(), l.Machine.View(), agenttest.Away("ams"))
	require.ErrorContains(t, err, "pod redis")
	requireLayers(t, nyc, made(s, "tool:1", image))
	require.Equal(t, asked, s.Asked.Load(), "no registry is asked ahead of time")
}
