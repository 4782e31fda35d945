package agenttest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	served "github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
	"github.com/drover-mesh/drover/volumes/oci"
	"github.com/drover-mesh/drover/volumes/registry"
)

// Registry is a registry on loopback, without TLS.
type Registry struct {
	*httptest.Server
	Asked atomic.Int64 // for layers and configurations
}

func NewRegistry(t *testing.T) *Registry {
	s := &Registry{}
	inner := served.New(served.Logger(log.New(io.Discard, "", 0)))
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/blobs/") {
			s.Asked.Add(1)
		}
		inner.ServeHTTP(w, r)
	}))
	t.Cleanup(s.Close)
	return s
}

func (s *Registry) Host() string { return strings.TrimPrefix(s.URL, "http://") }

// Push makes an image of so many layers for an architecture.
func (s *Registry) Push(t *testing.T, ref, arch string, layers int64) v1.Image {
	t.Helper()
	image, err := random.Image(2000, layers)
	require.NoError(t, err)
	config, err := image.ConfigFile()
	require.NoError(t, err)
	config = config.DeepCopy()
	config.OS, config.Architecture = "linux", arch
	image, err = mutate.ConfigFile(image, config)
	require.NoError(t, err)
	parsed, err := name.ParseReference(s.Host() + "/" + ref)
	require.NoError(t, err)
	require.NoError(t, remote.Write(parsed, image))
	return image
}

// Peers are nodes that are there only as their stores.
type Peers struct {
	Names  []string
	Stores map[string]*volumes.Store
	Spoil  map[string]func(io.Reader) io.Reader // of the layers of a node
	mu     sync.Mutex
	Asked  []string // node and layer
}

func (m *Peers) Nodes() []string { return m.Names }

func (m *Peers) Image(_ context.Context, node, name string) (volumes.Image, error) {
	if m.Stores[node] == nil {
		return volumes.Image{}, errors.New("it is out of order")
	}
	image, err := m.Stores[node].Image(name)
	image.Config, image.Size = nil, 0 // as it is told
	return image, err
}

func (m *Peers) Exporter(node string) volumes.Exporter {
	return func(ctx context.Context, layer state.Digest) (io.ReadCloser, error) {
		m.mu.Lock()
		m.Asked = append(m.Asked, node)
		m.mu.Unlock()
		if m.Stores[node] == nil {
			return nil, errors.New("it is out of order")
		}
		var blob bytes.Buffer
		if err := m.Stores[node].Export(ctx, layer, &blob); err != nil {
			return nil, err
		}
		var r io.Reader = &blob
		if spoil := m.Spoil[node]; spoil != nil {
			r = spoil(r)
		}
		return io.NopCloser(r), nil
	}
}

func NewLayerStore(t *testing.T) *volumes.Store {
	t.Helper()
	store, err := volumes.OpenStore(t.TempDir())
	require.NoError(t, err)
	return store
}

// Pull adds an image of the registry to a layer store.
func (s *Registry) Pull(t *testing.T, store *volumes.Store, ref string) volumes.Image {
	t.Helper()
	parsed, err := oci.ParseName(s.Host() + "/" + ref)
	require.NoError(t, err)
	repository, err := registry.Open(t.Context(), parsed, registry.Options{Insecure: true})
	require.NoError(t, err)
	defer repository.Close()
	image, err := repository.Image(t.Context(), oci.Host())
	require.NoError(t, err)
	added, err := store.Add(t.Context(), []*oci.Image{image}, nil)
	require.NoError(t, err)
	return added[0]
}
