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
	"github.com/drover-mesh/drover/agent/internal/disk"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/volumes"
)

// Four pods that have left take 1 MiB each, and a layer that nothing needs some KiB. Whatever is older than the rest goes first.
func TestTheOldestGoesWhenTheLimitIsReached(t *testing.T) {
	dir, now := t.TempDir(), time.Now()
	store, err := volumes.OpenStore(filepath.Join(dir, node.LayersDir))
	require.NoError(t, err)
	k := newCache(filepath.Join(dir, node.CacheDir), store, 0, slog.New(slog.DiscardHandler))
	for i, name := range []string{"oldest", "awaited", "old", "new"} {
		data := filepath.Join(dir, "data")
		require.NoError(t, os.MkdirAll(data, 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(data, "file"), []byte(strings.Repeat("x", 1<<20)), 0o600))
		require.NoError(t, k.Put([]driver.Dir{{Name: "volume/data", Path: data}}, CachedPod{Name: name, UID: name, At: now.Add(time.Duration(i-10) * time.Hour)}))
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
		all, err := k.List()
		require.NoError(t, err)
		for _, p := range all {
			names = append(names, p.Name)
		}
		return names
	}

	require.NoError(t, k.shrink(t.Context()), "there is no limit")
	need, err := k.Admit("awaited", 3<<20)
	require.NoError(t, err)
	require.Less(t, need, int64(3<<20), "some of it is here")
	k.limit = 3<<20 + 64<<10
	require.NoError(t, k.shrink(t.Context()))
	require.Len(t, has(), 4, "what a move waits for doesn't count")
	k.limit = 2<<20 + 256<<10
	require.NoError(t, k.shrink(t.Context()))
	require.Equal(t, []string{"awaited", "old", "new"}, has())
	require.True(t, store.Has(layer), "there is room for it")
	k.limit = 1<<20 + 64<<10
	require.NoError(t, k.shrink(t.Context()))
	require.False(t, store.Has(layer))
	require.Equal(t, []string{"awaited", "new"}, has())
	require.NoError(t, k.MakeSpace(1<<62), "as much as it can")
	require.Equal(t, []string{"awaited"}, has())
	require.NoError(t, k.Restore(t.Context(), "awaited", nil))
	require.Empty(t, has())
	require.Empty(t, k.pinnedAt)
}

func TestAFileWithSeveralNamesTakesItsRoomOnce(t *testing.T) {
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
