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
	Asked atomic.Int64 // counts blob requests: layers and configurations
}

// NewRegistry starts a registry that stops when the test ends.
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

// Host returns the registry's host and port.
func (s *Registry) Host() string { return strings.TrimPrefix(s.URL, "http://") }

// Push pushes a random image with the given architecture and number of layers.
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

// NewLayerStore returns an empty layer store in a temporary directory.
func NewLayerStore(t *testing.T) *volumes.Store {
	t.Helper()
	store, err := volumes.OpenStore(t.TempDir())
	require.NoError(t, err)
	return store
}

// Peers is a fake of other nodes, each backed by a layer store. A node without a store fails every request.
type Peers struct {
	Names  []string
	Stores map[string]*volumes.Store
	Spoil  map[string]func(io.Reader) io.Reader // by node: corrupts the layers that it sends
	mu     sync.Mutex
	Asked  []string // the node of each layer request, in order
}

// Nodes returns Names.
func (m *Peers) Nodes() []string { return m.Names }

// Image looks up an image in a node's store.
func (m *Peers) Image(_ context.Context, node, name string) (volumes.Image, error) {
	if m.Stores[node] == nil {
		return volumes.Image{}, errors.New("it is out of order")
	}
	image, err := m.Stores[node].Image(name)
	image.Config, image.Size = nil, 0 // a real peer does not send these
	return image, err
}

// Exporter returns a function that reads layers from a node's store.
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
