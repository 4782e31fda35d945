package images

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
	"github.com/drover-mesh/drover/volumes/oci"
)

func firstLevel() Mesh { return &cluster.Proposer{State: &agenttest.Instant{Machine: state.New()}} }

func trustAll(string) bool { return true }

// newTestFetcher returns a fetcher for node ams that may use registry s over plain HTTP.
func newTestFetcher(t *testing.T, s *agenttest.Registry, peers Peers) *Fetcher {
	registries := configs.Registries{}
	if s != nil {
		registries.Insecure = []string{s.Host()}
	}
	return NewFetcher("ams", agenttest.NewLayerStore(t), peers, firstLevel(), trustAll, nil, registries, slog.New(slog.DiscardHandler))
}

func TestLocalImageIsNotFetched(t *testing.T) {
	s := agenttest.NewRegistry(t)
	s.Push(t, "tool:1", runtime.GOARCH, 2)
	peers := &agenttest.Peers{Names: []string{"fra"}}
	f := newTestFetcher(t, s, peers)
	image := s.Pull(t, f.Store, "tool:1")
	asked := s.Asked.Load()
	for _, policy := range []string{"", pullIfNotPresent, pullNever} {
		found, err := f.Ensure(t.Context(), s.Host()+"/tool:1", policy, nil)
		require.NoError(t, err)
		require.Equal(t, image, found)
	}
	require.Equal(t, asked, s.Asked.Load())
	require.Empty(t, peers.Asked)
}

func TestPullAlwaysResolvesTag(t *testing.T) {
	s := agenttest.NewRegistry(t)
	s.Push(t, "tool:1", runtime.GOARCH, 2)
	f := newTestFetcher(t, s, &agenttest.Peers{})
	first := s.Pull(t, f.Store, "tool:1")
	asked := s.Asked.Load()
	again, err := f.Ensure(t.Context(), s.Host()+"/tool:1", pullAlways, nil)
	require.NoError(t, err)
	require.Equal(t, first, again)
	require.Equal(t, asked, s.Asked.Load(), "the image is unchanged")
	s.Push(t, "tool:1", runtime.GOARCH, 1)
	again, err = f.Ensure(t.Context(), s.Host()+"/tool:1", pullAlways, nil)
	require.NoError(t, err)
	require.NotEqual(t, first.Digest, again.Digest)
	s.Close()
	_, err = f.Ensure(t.Context(), s.Host()+"/tool:1", pullAlways, nil)
	require.Equal(t, api.Unavailable, api.AsError(err).Code)
	_, err = f.Ensure(t.Context(), s.Host()+"/tool:1", pullIfNotPresent, nil)
	require.NoError(t, err)
}

func TestImageIsCopiedFromPeer(t *testing.T) {
	s := agenttest.NewRegistry(t)
	s.Push(t, "tool:1", runtime.GOARCH, 3)
	peers := &agenttest.Peers{Names: []string{"fra", "nyc"}, Stores: map[string]*volumes.Store{"fra": agenttest.NewLayerStore(t), "nyc": agenttest.NewLayerStore(t)}}
	there := s.Pull(t, peers.Stores["nyc"], "tool:1")
	s.Close()
	f := newTestFetcher(t, s, peers)
	var mu sync.Mutex
	here := map[state.Digest]bool{}
	image, err := f.Ensure(t.Context(), s.Host()+"/tool:1", pullNever, func(p volumes.Progress) {
		mu.Lock()
		defer mu.Unlock()
		here[p.Layer] = p.Here
	})
	require.NoError(t, err)
	require.Equal(t, there, image, "the copy is identical, including the time of its tag")
	for _, layer := range image.Layers {
		require.True(t, f.Store.Has(layer))
		require.True(t, here[layer])
	}
	require.Equal(t, []string{"nyc", "nyc", "nyc"}, peers.Asked, "the node with the image is asked first")
	byDigest, err := f.Ensure(t.Context(), s.Host()+"/tool@"+string(image.Manifest), "", nil)
	require.NoError(t, err)
	require.Equal(t, image, byDigest)
}

func TestNewestTagWins(t *testing.T) {
	s := agenttest.NewRegistry(t)
	peers := &agenttest.Peers{Names: []string{"fra", "nyc"}, Stores: map[string]*volumes.Store{"fra": agenttest.NewLayerStore(t), "nyc": agenttest.NewLayerStore(t)}}
	s.Push(t, "tool:1", runtime.GOARCH, 1)
	s.Pull(t, peers.Stores["fra"], "tool:1")
	s.Push(t, "tool:1", runtime.GOARCH, 1)
	newer := s.Pull(t, peers.Stores["nyc"], "tool:1")
	image, err := newTestFetcher(t, s, peers).Ensure(t.Context(), s.Host()+"/tool:1", "", nil)
	require.NoError(t, err)
	require.Equal(t, newer.Digest, image.Digest)
}

func TestFailingPeerIsSkipped(t *testing.T) {
	s := agenttest.NewRegistry(t)
	s.Push(t, "tool:1", runtime.GOARCH, 2)
	cut := func(r io.Reader) io.Reader { return io.LimitReader(r, 300) }
	for name, corrupt := range map[string]func(io.Reader) io.Reader{
		"cut":   cut,
		"error": func(r io.Reader) io.Reader { return io.MultiReader(cut(r), &failing{}) },
		"other": func(io.Reader) io.Reader { return strings.NewReader("something else") },
	} {
		t.Run(name, func(t *testing.T) {
			peers := &agenttest.Peers{
				Names: []string{"gru", "fra", "nyc"}, Spoil: map[string]func(io.Reader) io.Reader{"fra": corrupt},
				Stores: map[string]*volumes.Store{"fra": agenttest.NewLayerStore(t), "nyc": agenttest.NewLayerStore(t)},
			}
			s.Pull(t, peers.Stores["fra"], "tool:1")
			s.Pull(t, peers.Stores["nyc"], "tool:1")
			f := newTestFetcher(t, nil, peers)
			_, err := f.Ensure(t.Context(), s.Host()+"/tool:1", pullNever, nil)
			require.NoError(t, err)

			peers.Names = peers.Names[:2]
			f = newTestFetcher(t, nil, peers)
			_, err = f.Ensure(t.Context(), s.Host()+"/tool:1", pullNever, nil)
			require.Error(t, err)
			left, err := f.Store.Images()
			require.NoError(t, err)
			require.Empty(t, left)
		})
	}
}

type failing struct{}

func (*failing) Read([]byte) (int, error) { return 0, errors.New("the link is down") }

func TestRegistryIsTriedLast(t *testing.T) {
	s := agenttest.NewRegistry(t)
	s.Push(t, "tool:1", runtime.GOARCH, 2)
	peers := &agenttest.Peers{Names: []string{"fra"}, Stores: map[string]*volumes.Store{"fra": agenttest.NewLayerStore(t)}}
	f := newTestFetcher(t, s, peers)
	_, err := f.Ensure(t.Context(), s.Host()+"/tool:1", pullNever, nil)
	require.ErrorContains(t, err, "its pull policy is Never")
	require.Zero(t, s.Asked.Load())
	image, err := f.Ensure(t.Context(), s.Host()+"/tool:1", "", nil)
	require.NoError(t, err)
	require.NotEmpty(t, image.Manifest)
}

func TestErrorListsAllSources(t *testing.T) {
	s := agenttest.NewRegistry(t)
	peers := &agenttest.Peers{Names: []string{"fra", "nyc"}, Stores: map[string]*volumes.Store{"fra": agenttest.NewLayerStore(t)}}
	f := newTestFetcher(t, s, peers)
	_, err := f.Ensure(t.Context(), s.Host()+"/tool:1", "", nil)
	e := api.AsError(err)
	require.Equal(t, api.FailedPrecondition, e.Code)
	require.Contains(t, e.Why, "ams does not have it; fra does not have it; could not ask nyc: it is out of order; "+s.Host()+": the registry has no such image")
	require.Contains(t, e.Cure, "drover image load "+s.Host()+"/tool:1 FILE.tar --node ams")

	_, err = f.Ensure(t.Context(), "localhost/tool", "", nil)
	require.ErrorContains(t, err, "localhost is not a registry")
	_, err = f.Ensure(t.Context(), "Not A Name", "", nil)
	require.Equal(t, api.InvalidArgument, api.AsError(err).Code)
	_, err = newTestFetcher(t, nil, &agenttest.Peers{}).Ensure(t.Context(), s.Host()+"/tool:1", "", nil)
	require.ErrorContains(t, err, "no other node is online")
	require.ErrorContains(t, err, "plain HTTP", "plain HTTP must be allowed explicitly")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = f.Ensure(ctx, s.Host()+"/tool:1", "", nil)
	require.ErrorIs(t, err, context.Canceled)
}

func TestImageForOtherPlatformIsRefused(t *testing.T) {
	s := agenttest.NewRegistry(t)
	s.Push(t, "tool:1", "s390x", 1)
	peers := &agenttest.Peers{Names: []string{"fra"}, Stores: map[string]*volumes.Store{"fra": agenttest.NewLayerStore(t)}}
	_, err := NewFetcher("fra", peers.Stores["fra"], &agenttest.Peers{}, firstLevel(), trustAll, nil, configs.Registries{Insecure: []string{s.Host()}}, slog.New(slog.DiscardHandler)).
		tryPull(t.Context(), PullRequest{Name: parseName(t, s.Host()+"/tool:1"), Platform: "linux/s390x"})
	require.NoError(t, err, "it may be pulled for other nodes")
	_, err = newTestFetcher(t, s, peers).Ensure(t.Context(), s.Host()+"/tool:1", "", nil)
	require.ErrorContains(t, err, "fra has it for linux/s390x")
	f := newTestFetcher(t, s, peers)
	f.Store = peers.Stores["fra"]
	_, err = f.Ensure(t.Context(), s.Host()+"/tool:1", "", nil)
	require.ErrorContains(t, err, "it is for linux/s390x, and ams is linux/"+runtime.GOARCH)
	_, err = newTestFetcher(t, s, &agenttest.Peers{}).Ensure(t.Context(), s.Host()+"/tool:1", pullAlways, nil)
	require.ErrorContains(t, err, "no image for linux/"+runtime.GOARCH+", only for linux/s390x")
}

func parseName(t *testing.T, s string) oci.Name {
	n, err := oci.ParseName(s)
	require.NoError(t, err)
	return n
}

func TestConcurrentRequestsFetchOnce(t *testing.T) {
	s := agenttest.NewRegistry(t)
	s.Push(t, "tool:1", runtime.GOARCH, 3)
	f := newTestFetcher(t, s, &agenttest.Peers{})
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			if _, err := f.Ensure(t.Context(), s.Host()+"/tool:1", "", nil); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	require.EqualValues(t, 4, s.Asked.Load(), "three layers and a configuration")
	require.Empty(t, f.inProgress)
}
