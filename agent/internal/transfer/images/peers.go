package images

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/peer"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
	"github.com/drover-mesh/drover/volumes"
)

// queryTimeout limits how long a node may take to answer an image query.
const queryTimeout = 5 * time.Second

// Peers are other nodes, which may have images.
type Peers interface {
	// Nodes lists the live nodes, nearest first.
	Nodes() []string
	// Image asks a node for an image by name. It returns volumes.ErrNotFound if the node doesn't have it.
	Image(ctx context.Context, node, name string) (volumes.Image, error)
	// Exporter returns a function that reads layers from a node.
	Exporter(node string) volumes.Exporter
}

// MeshPeers implements [Peers] with the nodes of the mesh.
type MeshPeers struct {
	Members   cluster.Members
	Transport *transport.Transport
	Client    *http.Client
}

// Nodes implements [Peers].
func (m MeshPeers) Nodes() []string {
	nodes := m.Members.Alive()
	distance := func(node string) time.Duration {
		return cmp.Or(m.Members.Gossip.RTT(node), m.Transport.RTT(node), math.MaxInt64)
	}
	slices.SortStableFunc(nodes, func(a, b string) int { return cmp.Compare(distance(a), distance(b)) })
	return nodes
}

// Image implements [Peers].
func (m MeshPeers) Image(ctx context.Context, node, name string) (volumes.Image, error) {
	client := api.NewPeerClient(m.Client, m.Members.Self, node)
	i, err := client.InspectImage(ctx, name, "")
	if err != nil {
		if api.AsError(err).Code == api.NotFound {
			return volumes.Image{}, volumes.ErrNotFound
		}
		return volumes.Image{}, err
	}
	image := volumes.Image{
		Name: i.Name, Digest: state.Digest(i.Digest), Manifest: state.Digest(i.Manifest), Document: i.Document,
		Platform: i.Platform, Created: i.Created, Tagged: i.Tagged,
	}
	for _, layer := range i.Layers {
		image.Layers = append(image.Layers, state.Digest(layer))
	}
	return image, nil
}

// Exporter implements [Peers].
func (m MeshPeers) Exporter(node string) volumes.Exporter {
	return func(ctx context.Context, layer state.Digest) (io.ReadCloser, error) {
		r, err := peer.Client{Node: node, Transport: m.Transport}.FetchLayer(ctx, layer)
		if err != nil {
			return nil, fmt.Errorf("from %s: %w", node, err)
		}
		return r, nil
	}
}
