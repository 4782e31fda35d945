package nodetest

import (
	"encoding/json"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/driver/host"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// Node is a node with real stores and the host driver. It can hold the files of pods, but runs no containers.
type Node struct {
	storage.Stores
	Node   *node.Node
	Driver *host.Driver

	Log *slog.Logger
}

// New returns a node in a temporary directory.
func New(t *testing.T, name string) *Node {
	t.Helper()
	return NewIn(t, name, t.TempDir())
}

// NewIn returns a node with the given state directory.
func NewIn(t *testing.T, name, dir string) *Node {
	t.Helper()
	n := &Node{Node: &node.Node{Name: name, StateDir: dir, RunDir: t.TempDir()}, Log: slog.New(slog.DiscardHandler)}
	require.NoError(t, n.Node.MakeDirs())
	var err error
	n.Stores, err = storage.Open(n.Node, storage.Limits{}, n.Log)
	require.NoError(t, err)
	n.Driver = host.New(n.Node, nil, n.Layers, slog.New(slog.DiscardHandler))

	return n
}

// WithLimit returns the node fra with a diskLimit, on a large disk to which nothing else writes. It needs root.
func WithLimit(t *testing.T, limit int64) *Node {
	t.Helper()
	dir := t.TempDir()
	agenttest.MountDisk(t, dir, 100<<30)
	n := NewIn(t, "fra", filepath.Join(dir, "drover"))
	n.Quota.Limit = limit
	return n
}

// CachePod caches size bytes for a pod that has left, and returns where they are.
func (n *Node) CachePod(t *testing.T, name string, size int) string {
	t.Helper()
	data := n.Node.StatePath("data")
	agenttest.Occupy(t, data, size)
	require.NoError(t, n.Cache.Put([]driver.Dir{{Name: "volume/data", Path: data}}, storage.CachedPod{Name: name, UID: name, At: time.Now()}))
	return filepath.Join(n.Cache.Dir, name)
}

// MakeStandby stores a standby of a pod that has the given bytes of files, compressed to packed bytes.
func (n *Node) MakeStandby(t *testing.T, name string, files int64, packed int) checkpoint.Checkpoint {
	t.Helper()
	d, err := n.Checkpoints.Draft(name, 0)
	require.NoError(t, err)
	agenttest.Occupy(t, filepath.Join(d.Dir, "images", "db"), packed)
	needs, err := json.Marshal(migrate.Facts{UpperBytes: files})
	require.NoError(t, err)
	p := agenttest.PodWithVolume()
	p.Containers = []state.Container{{Name: "db"}}
	c, err := d.Commit(t.Context(), checkpoint.Checkpoint{Pod: p, Standby: true, Needs: needs})
	require.NoError(t, err)
	return c
}
