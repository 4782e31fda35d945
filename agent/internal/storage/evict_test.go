package storage

import (
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/volumes"
)

// Four cached pods take 1 MiB each, and an unused layer a few KiB. The oldest is evicted first.
func TestCacheEvictsOldestFirst(t *testing.T) {
	dir, now := t.TempDir(), time.Now()
	store, err := volumes.OpenStore(filepath.Join(dir, node.LayersDir))
	require.NoError(t, err)
	c := newCache(filepath.Join(dir, node.CacheDir), store, 0, slog.New(slog.DiscardHandler))
	for i, name := range []string{"oldest", "awaited", "old", "new"} {
		data := filepath.Join(dir, "data")
		require.NoError(t, os.MkdirAll(data, 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(data, "file"), []byte(strings.Repeat("x", 1<<20)), 0o600))
		require.NoError(t, c.Put([]driver.Dir{{Name: "volume/data", Path: data}}, CachedPod{Name: name, UID: name, At: now.Add(time.Duration(i-10) * time.Hour)}))
	}
	registry, fra := agenttest.NewRegistry(t), agenttest.NewLayerStore(t)
	registry.Push(t, "tool:1", runtime.GOARCH, 1)
	layer := registry.Pull(t, fra, "tool:1").Layers[0]
	blob, err := (&agenttest.Peers{Stores: map[string]*volumes.Store{"fra": fra}}).Exporter("fra")(t.Context(), layer)
	require.NoError(t, err)
	require.NoError(t, store.Import(t.Context(), layer, blob))
	since := now.Add(-9*time.Hour - time.Minute) // before "awaited"
	packed := filepath.Join(dir, node.LayersDir, "blobs/sha256", strings.TrimPrefix(string(layer), "sha256:")+".tar.zst")
	require.NoError(t, os.Chtimes(packed, since, since))
	has := func() (names []string) {
		all, err := c.List()
		require.NoError(t, err)
		for _, p := range all {
			names = append(names, p.Name)
		}
		return names
	}

	require.NoError(t, c.shrink(t.Context()), "there is no limit")
	need, err := c.Admit("awaited", 3<<20)
	require.NoError(t, err)
	require.Less(t, need, int64(3<<20), "part of the pod is cached")
	c.limit = 3<<20 + 64<<10
	require.NoError(t, c.shrink(t.Context()))
	require.Len(t, has(), 4, "pinned files don't count")
	c.limit = 2<<20 + 256<<10
	require.NoError(t, c.shrink(t.Context()))
	require.Equal(t, []string{"awaited", "old", "new"}, has())
	require.True(t, store.Has(layer), "the layer still fits")
	c.limit = 1<<20 + 64<<10
	require.NoError(t, c.shrink(t.Context()))
	require.False(t, store.Has(layer))
	require.Equal(t, []string{"awaited", "new"}, has())
	require.NoError(t, c.MakeSpace(1<<62), "evicts all that it can")
	require.Equal(t, []string{"awaited"}, has())
	require.NoError(t, c.Restore(t.Context(), "awaited", nil))
	require.Empty(t, has())
	require.Empty(t, c.pinnedAt)
}

func TestUsageCountsHardLinksOnce(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "table"), []byte(strings.Repeat("x", 1<<20)), 0o600))
	bytes, files, err := disk.Usage(dir)
	require.NoError(t, err)
	for _, name := range []string{"monday", "tuesday"} {
		require.NoError(t, os.Link(filepath.Join(dir, "table"), filepath.Join(dir, name)))
	}
	linkedBytes, linkedFiles, err := disk.Usage(dir)
	require.NoError(t, err)
	require.Less(t, linkedBytes, bytes+1<<20)
	require.Equal(t, files, linkedFiles)
}
