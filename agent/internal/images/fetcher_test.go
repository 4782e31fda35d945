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
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
	"github.com/drover-mesh/drover/volumes/oci"
)

// imagesOf are the images of the node ams, which knows a registry.
func imagesOf(t *testing.T, s *agenttest.Registry, peers Peers) *Fetcher {
	registries := configs.Registries{}
	if s != nil {
		registries.Insecure = []string{s.Host()}
	}
	return NewFetcher("ams", agenttest.NewLayerStore(t), peers, registries, slog.New(slog.DiscardHandler))
}

func TestAnImageThatIsHereIsNotAskedFor(t *testing.T) {
	s := agenttest.NewRegistry(t)
	s.Push(t, "tool:1", runtime.GOARCH, 2)
	peers := &agenttest.Peers{Names: []string{"fra"}}
	i := imagesOf(t, s, peers)
	image := s.Pull(t, i.Store, "tool:1")
	asked := s.Asked.Load()
	for _, policy := range []string{"", pullIfNotPresent, pullNever} {
		found, err := i.Ensure(t.Context(), s.Host()+"/tool:1", policy, nil)
		require.NoError(t, err)
		require.Equal(t, image, found)
	}
	require.Equal(t, asked, s.Asked.Load())
	require.Empty(t, peers.Asked)
}

func TestAlwaysAsksTheRegistryWhatANameStandsFor(t *testing.T) {
	s := agenttest.NewRegistry(t)
	s.Push(t, "tool:1", runtime.GOARCH, 2)
	i := imagesOf(t, s, &agenttest.Peers{})
	first := s.Pull(t, i.Store, "tool:1")
	asked := s.Asked.Load()
	again, err := i.Ensure(t.Context(), s.Host()+"/tool:1", pullAlways, nil)
	require.NoError(t, err)
	require.Equal(t, first, again)
	require.Equal(t, asked, s.Asked.Load(), "it is what it was")
	s.Push(t, "tool:1", runtime.GOARCH, 1)
	again, err = i.Ensure(t.Context(), s.Host()+"/tool:1", pullAlways, nil)
	require.NoError(t, err)
	require.NotEqual(t, first.Digest, again.Digest)
	s.Close()
	_, err = i.Ensure(t.Context(), s.Host()+"/tool:1", pullAlways, nil)
	require.Equal(t, api.Unavailable, api.AsError(err).Code)
	_, err = i.Ensure(t.Context(), s.Host()+"/tool:1", pullIfNotPresent, nil)
	require.NoError(t, err)
}

func TestOnlyOneNodeNeedsTheRegistry(t *testing.T) {
	s := agenttest.NewRegistry(t)
	s.Push(t, "tool:1", runtime.GOARCH, 3)
	peers := &agenttest.Peers{Names: []string{"fra", "nyc"}, Stores: map[string]*volumes.Store{"fra": agenttest.NewLayerStore(t), "nyc": agenttest.NewLayerStore(t)}}
	there := s.Pull(t, peers.Stores["nyc"], "tool:1")
	s.Close()
	i := imagesOf(t, s, peers)
	var mu sync.Mutex
	here := map[state.Digest]bool{}
	image, err := i.Ensure(t.Context(), s.Host()+"/tool:1", pullNever, func(p volumes.Progress) {
		mu.Lock()
		defer mu.Unlock()
		here[p.Layer] = p.Here
	})
	require.NoError(t, err)
	require.Equal(t, there, image, "it is the same in all, also how old its name is")
	for _, layer := range image.Layers {
		require.True(t, i.Store.Has(layer))
		require.True(t, here[layer])
	}
	require.Equal(t, []string{"nyc", "nyc", "nyc"}, peers.Asked, "who has the image is asked first")
	byDigest, err := i.Ensure(t.Context(), s.Host()+"/tool@"+string(image.Manifest), "", nil)
	require.NoError(t, err)
	require.Equal(t, image, byDigest)
}

func TestTheNewestOfSeveralImagesOfANameCounts(t *testing.T) {
	s := agenttest.NewRegistry(t)
	peers := &agenttest.Peers{Names: []string{"fra", "nyc"}, Stores: map[string]*volumes.Store{"fra": agenttest.NewLayerStore(t), "nyc": agenttest.NewLayerStore(t)}}
	s.Push(t, "tool:1", runtime.GOARCH, 1)
	s.Pull(t, peers.Stores["fra"], "tool:1")
	s.Push(t, "tool:1", runtime.GOARCH, 1)
	newer := s.Pull(t, peers.Stores["nyc"], "tool:1")
	image, err := imagesOf(t, s, peers).Ensure(t.Context(), s.Host()+"/tool:1", "", nil)
	require.NoError(t, err)
	require.Equal(t, newer.Digest, image.Digest)
}

func TestANodeThatFailsIsPassedOver(t *testing.T) {
	s := agenttest.NewRegistry(t)
	s.Push(t, "tool:1", runtime.GOARCH, 2)
	cut := func(r io.Reader) io.Reader { return io.LimitReader(r, 300) }
	for name, spoil := range map[string]func(io.Reader) io.Reader{
		"cut":   cut,
		"error": func(r io.Reader) io.Reader { return io.MultiReader(cut(r), &failing{}) },
		"other": func(io.Reader) io.Reader { return strings.NewReader("something else") },
	} {
		t.Run(name, func(t *testing.T) {
			peers := &agenttest.Peers{
				Names: []string{"gru", "fra", "nyc"}, Spoil: map[string]func(io.Reader) io.Reader{"fra": spoil},
				Stores: map[string]*volumes.Store{"fra": agenttest.NewLayerStore(t), "nyc": agenttest.NewLayerStore(t)},
			}
			s.Pull(t, peers.Stores["fra"], "tool:1")
			s.Pull(t, peers.Stores["nyc"], "tool:1")
			i := imagesOf(t, nil, peers)
			_, err := i.Ensure(t.Context(), s.Host()+"/tool:1", pullNever, nil)
			require.NoError(t, err)

			peers.Names = peers.Names[:2]
			i = imagesOf(t, nil, peers)
			_, err = i.Ensure(t.Context(), s.Host()+"/tool:1", pullNever, nil)
			require.Error(t, err)
			left, err := i.Store.Images()
			require.NoError(t, err)
			require.Empty(t, left)
		})
	}
}

type failing struct{}

func (*failing) Read([]byte) (int, error) { return 0, errors.New("the link is down") }

func TestTheRegistryIsTheLastResort(t *testing.T) {
	s := agenttest.NewRegistry(t)
	s.Push(t, "tool:1", runtime.GOARCH, 2)
	peers := &agenttest.Peers{Names: []string{"fra"}, Stores: map[string]*volumes.Store{"fra": agenttest.NewLayerStore(t)}}
	i := imagesOf(t, s, peers)
	_, err := i.Ensure(t.Context(), s.Host()+"/tool:1", pullNever, nil)
	require.ErrorContains(t, err, "its pull policy is Never")
	require.Zero(t, s.Asked.Load())
	image, err := i.Ensure(t.Context(), s.Host()+"/tool:1", "", nil)
	require.NoError(t, err)
	require.NotEmpty(t, image.Manifest)
}

func TestAnErrorTellsAllThatWasTried(t *testing.T) {
	s := agenttest.NewRegistry(t)
	peers := &agenttest.Peers{Names: []string{"fra", "nyc"}, Stores: map[string]*volumes.Store{"fra": agenttest.NewLayerStore(t)}}
	i := imagesOf(t, s, peers)
	_, err := i.Ensure(t.Context(), s.Host()+"/tool:1", "", nil)
	e := api.AsError(err)
	require.Equal(t, api.FailedPrecondition, e.Code)
	require.Contains(t, e.Why, "ams does not have it; fra does not have it; nyc does not say: it is out of order; "+s.Host()+": the registry has no such image")
	require.Contains(t, e.Cure, "drover image load "+s.Host()+"/tool:1 FILE.tar --node ams")

	_, err = i.Ensure(t.Context(), "localhost/tool", "", nil)
	require.ErrorContains(t, err, "localhost is no registry")
	_, err = i.Ensure(t.Context(), "Not A Name", "", nil)
	require.Equal(t, api.InvalidArgument, api.AsError(err).Code)
	_, err = imagesOf(t, nil, &agenttest.Peers{}).Ensure(t.Context(), s.Host()+"/tool:1", "", nil)
	require.ErrorContains(t, err, "no other node is there")
	require.ErrorContains(t, err, "plain HTTP", "only where that was asked for")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = i.Ensure(ctx, s.Host()+"/tool:1", "", nil)
	require.ErrorIs(t, err, context.Canceled)
}

func TestAnImageForAnotherMachineIsRefused(t *testing.T) {
	s := agenttest.NewRegistry(t)
	s.Push(t, "tool:1", "s390x", 1)
	peers := &agenttest.Peers{Names: []string{"fra"}, Stores: map[string]*volumes.Store{"fra": agenttest.NewLayerStore(t)}}
	_, err := NewFetcher("fra", peers.Stores["fra"], &agenttest.Peers{}, configs.Registries{Insecure: []string{s.Host()}}, slog.New(slog.DiscardHandler)).
		tryPull(t.Context(), PullRequest{Name: parseName(t, s.Host()+"/tool:1"), Platform: "linux/s390x"})
	require.NoError(t, err, "it may be pulled for nodes of that kind")
	_, err = imagesOf(t, s, peers).Ensure(t.Context(), s.Host()+"/tool:1", "", nil)
	require.ErrorContains(t, err, "fra has it for linux/s390x")
	i := imagesOf(t, s, peers)
	i.Store = peers.Stores["fra"]
	_, err = i.Ensure(t.Context(), s.Host()+"/tool:1", "", nil)
	require.ErrorContains(t, err, "it is for linux/s390x, and ams is linux/"+runtime.GOARCH)
	_, err = imagesOf(t, s, &agenttest.Peers{}).Ensure(t.Context(), s.Host()+"/tool:1", pullAlways, nil)
	require.ErrorContains(t, err, "no image for linux/"+runtime.GOARCH+", only for linux/s390x")
}

func parseName(t *testing.T, s string) oci.Name {
	n, err := oci.ParseName(s)
	require.NoError(t, err)
	return n
}

func TestTwoWhoWantAnImageFetchItOnce(t *testing.T) {
	s := agenttest.NewRegistry(t)
	s.Push(t, "tool:1", runtime.GOARCH, 3)
	i := imagesOf(t, s, &agenttest.Peers{})
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			if _, err := i.Ensure(t.Context(), s.Host()+"/tool:1", "", nil); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	require.EqualValues(t, 4, s.Asked.Load(), "three layers and a configuration")
	require.Empty(t, i.inProgress)
}
