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

// made is a pod that was made when its image was that.
func made(s *agenttest.Registry, ref string, image volumes.Image) state.Pod {
	return state.Pod{Name: "shop", Containers: []state.Container{{Name: "main", Image: s.Host() + "/" + ref, Layers: image.Layers}}}
}

func requireLayers(t *testing.T, i *Fetcher, p state.Pod) {
	t.Helper()
	for _, layer := range p.Layers() {
		require.True(t, i.Store.Has(layer), "layer %s", layer)
	}
}

// The name of its image stands for another by now, everywhere: a pod still begins with the layers that it was made of.
func TestAPodBeginsWithTheLayersThatItWasMadeOf(t *testing.T) {
	s, fra, nyc := agenttest.NewRegistry(t), agenttest.NewLayerStore(t), agenttest.NewLayerStore(t)
	s.Push(t, "tool:1", runtime.GOARCH, 2)
	p := made(s, "tool:1", s.Pull(t, fra, "tool:1"))
	s.Push(t, "tool:1", runtime.GOARCH, 3)
	require.NotEqual(t, p.Containers[0].Layers, s.Pull(t, nyc, "tool:1").Layers)
	asked := s.Asked.Load()
	i := imagesOf(t, s, &agenttest.Peers{Names: []string{"sin", "nyc", "fra"}, Stores: map[string]*volumes.Store{"fra": fra, "nyc": nyc}})
	require.NoError(t, i.EnsureLayers(t.Context(), p))
	requireLayers(t, i, p)
	require.Equal(t, asked, s.Asked.Load(), "no registry is needed")
	i.Peers = &agenttest.Peers{}
	require.NoError(t, i.EnsureLayers(t.Context(), p), "they are here now")
}

func TestLayersThatNoNodeHasComeFromTheRegistry(t *testing.T) {
	s := agenttest.NewRegistry(t)
	s.Push(t, "tool:1", runtime.GOARCH, 2)
	p := made(s, "tool:1", s.Pull(t, agenttest.NewLayerStore(t), "tool:1"))
	i := imagesOf(t, s, &agenttest.Peers{Names: []string{"fra"}})
	require.NoError(t, i.EnsureLayers(t.Context(), p))
	requireLayers(t, i, p)

	s.Push(t, "tool:1", runtime.GOARCH, 2)
	err := imagesOf(t, s, &agenttest.Peers{Names: []string{"fra"}}).EnsureLayers(t.Context(), p)
	require.ErrorContains(t, err, "of container main: no node has layer")
	require.ErrorContains(t, err, "(it is out of order)")
	require.ErrorContains(t, err, "its registry has another image of that name", "another one is no substitute")
}

// gathering are nodes that send no layer before so many are being asked for.
type gathering struct {
	*agenttest.Peers
	many  int64
	all   chan struct{}
	asked atomic.Int64
}

func (g *gathering) Exporter(node string) volumes.Exporter {
	return func(ctx context.Context, layer state.Digest) (io.ReadCloser, error) {
		blob, err := g.Peers.Exporter(node)(ctx, layer)
		if g.asked.Add(1) == g.many {
			close(g.all)
		}
		<-g.all
		return blob, err
	}
}

func TestLayersComeFromSeveralNodesAtOnce(t *testing.T) {
	s, store := agenttest.NewRegistry(t), agenttest.NewLayerStore(t)
	s.Push(t, "tool:1", runtime.GOARCH, 5)
	p := made(s, "tool:1", s.Pull(t, store, "tool:1"))
	peers := &agenttest.Peers{
		Names: []string{"fra", "lon", "nyc", "sin"}, Stores: map[string]*volumes.Store{"fra": store, "lon": store, "nyc": store, "sin": store},
		Spoil: map[string]func(io.Reader) io.Reader{"lon": func(r io.Reader) io.Reader { return io.LimitReader(r, 100) }},
	}
	i := imagesOf(t, nil, &gathering{Peers: peers, many: layersAtOnce, all: make(chan struct{})})
	require.NoError(t, i.CopyLayers(t.Context(), p.Layers()), "what lon breaks off another sends")
	requireLayers(t, i, p)
	require.ElementsMatch(t, []string{"fra", "lon", "nyc"}, peers.Asked[:layersAtOnce])
	require.NotContains(t, peers.Asked, "sin", "nearer ones have them all")

	peers.Asked = nil
	i = imagesOf(t, nil, peers)
	require.NoError(t, i.CopyLayers(t.Context(), []state.Digest{p.Layers()[0], p.Layers()[0]}))
	require.Equal(t, []string{"fra"}, peers.Asked, "one alone comes from the nearest, and once")
}
