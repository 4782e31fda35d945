package images

import (
	"context"
	"io"
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// podFrom returns a pod that was created from image.
func podFrom(s *agenttest.Registry, ref string, image volumes.Image) state.Pod {
	return state.Pod{Name: "shop", Containers: []state.Container{{Name: "main", Image: s.Host() + "/" + ref, Layers: image.Layers}}}
}

func requireLayers(t *testing.T, f *Fetcher, p state.Pod) {
	t.Helper()
	for _, layer := range p.Layers() {
		require.True(t, f.Store.Has(layer), "layer %s", layer)
	}
}

// A pod starts with the layers that it was created with, even after its tag has moved to another image.
func TestPodKeepsOriginalLayers(t *testing.T) {
	s, fra, nyc := agenttest.NewRegistry(t), agenttest.NewLayerStore(t), agenttest.NewLayerStore(t)
	s.Push(t, "tool:1", runtime.GOARCH, 2)
	p := podFrom(s, "tool:1", s.Pull(t, fra, "tool:1"))
	s.Push(t, "tool:1", runtime.GOARCH, 3)
	require.NotEqual(t, p.Containers[0].Layers, s.Pull(t, nyc, "tool:1").Layers)
	asked := s.Asked.Load()
	f := newTestFetcher(t, s, &agenttest.Peers{Names: []string{"sin", "nyc", "fra"}, Stores: map[string]*volumes.Store{"fra": fra, "nyc": nyc}})
	require.NoError(t, f.EnsureLayers(t.Context(), p))
	requireLayers(t, f, p)
	require.Equal(t, asked, s.Asked.Load(), "no registry is needed")
	f.Peers = &agenttest.Peers{}
	require.NoError(t, f.EnsureLayers(t.Context(), p), "the layers are local now")
}

func TestLayersFallBackToRegistry(t *testing.T) {
	s := agenttest.NewRegistry(t)
	s.Push(t, "tool:1", runtime.GOARCH, 2)
	p := podFrom(s, "tool:1", s.Pull(t, agenttest.NewLayerStore(t), "tool:1"))
	f := newTestFetcher(t, s, &agenttest.Peers{Names: []string{"fra"}})
	require.NoError(t, f.EnsureLayers(t.Context(), p))
	requireLayers(t, f, p)

	s.Push(t, "tool:1", runtime.GOARCH, 2)
	err := newTestFetcher(t, s, &agenttest.Peers{Names: []string{"fra"}}).EnsureLayers(t.Context(), p)
	require.ErrorContains(t, err, "of container main: no node has layer")
	require.ErrorContains(t, err, "(it is out of order)")
	require.ErrorContains(t, err, "the registry now has a different image under that name")
}

// barrierPeers send no layer until want requests are pending.
type barrierPeers struct {
	*agenttest.Peers
	want  int64
	all   chan struct{}
	asked atomic.Int64
}

func (g *barrierPeers) Exporter(node string) volumes.Exporter {
	return func(ctx context.Context, layer state.Digest) (io.ReadCloser, error) {
		blob, err := g.Peers.Exporter(node)(ctx, layer)
		if g.asked.Add(1) == g.want {
			close(g.all)
		}
		<-g.all
		return blob, err
	}
}

func TestLayersComeFromSeveralNodesAtOnce(t *testing.T) {
	s, store := agenttest.NewRegistry(t), agenttest.NewLayerStore(t)
	s.Push(t, "tool:1", runtime.GOARCH, 5)
	p := podFrom(s, "tool:1", s.Pull(t, store, "tool:1"))
	peers := &agenttest.Peers{
		Names: []string{"fra", "lon", "nyc", "sin"}, Stores: map[string]*volumes.Store{"fra": store, "lon": store, "nyc": store, "sin": store},
		Spoil: map[string]func(io.Reader) io.Reader{"lon": func(r io.Reader) io.Reader { return io.LimitReader(r, 100) }},
	}
	f := newTestFetcher(t, nil, &barrierPeers{Peers: peers, want: layersAtOnce, all: make(chan struct{})})
	require.NoError(t, f.CopyLayers(t.Context(), p.Layers()), "another node sends what lon cuts short")
	requireLayers(t, f, p)
	require.ElementsMatch(t, []string{"fra", "lon", "nyc"}, peers.Asked[:layersAtOnce])
	require.NotContains(t, peers.Asked, "sin", "nearer nodes have all layers")

	peers.Asked = nil
	f = newTestFetcher(t, nil, peers)
	require.NoError(t, f.CopyLayers(t.Context(), []state.Digest{p.Layers()[0], p.Layers()[0]}))
	require.Equal(t, []string{"fra"}, peers.Asked, "a single layer comes once, from the nearest node")
}
