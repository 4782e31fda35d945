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

// Only the pod's node has its image. The node that the pod would fail over to fetches it in advance.
func TestPrefetchOnFailoverNode(t *testing.T) {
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
		return NewFetcher(name, agenttest.NewLayerStore(t), peers, firstLevel(), trustAll, nil, newTestFetcher(t, s, peers).registries, slog.New(slog.DiscardHandler))
	}
	ams, nyc := node("ams"), node("nyc")
	require.NoError(t, nyc.prefetch(t.Context(), l.Machine.View(), agenttest.Away(), state.Measurements{}))
	require.Empty(t, peers.Asked, "the pod would fail over to ams")
	err := ams.prefetch(t.Context(), l.Machine.View(), agenttest.Away(), state.Measurements{})
	require.ErrorContains(t, err, "pod redis: no node has layer", "one failure must not stop the other pods")
	require.NotContains(t, err.Error(), "pod plain", "it has no failover policy")
	requireLayers(t, ams, podFrom(s, "tool:1", image))

	err = nyc.prefetch(t.Context(), l.Machine.View(), agenttest.Away("ams"), state.Measurements{})
	require.ErrorContains(t, err, "pod redis")
	requireLayers(t, nyc, podFrom(s, "tool:1", image))
	require.Equal(t, asked, s.Asked.Load(), "prefetching never uses a registry")
}
