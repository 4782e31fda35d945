package agent

import (
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/volumes"
)

// Four pods that have left take 1 MiB each, and a layer that nothing needs some KiB. Whatever is older than the rest goes first.
func TestTheOldestGoesWhenTheLimitIsReached(t *testing.T) {
	dir, now := t.TempDir(), time.Now()
	store, err := volumes.OpenStore(filepath.Join(dir, volumesDir))
	require.NoError(t, err)
	k := newKept(filepath.Join(dir, keptFiles), store, 0, slog.New(slog.DiscardHandler))
	for i, name := range []string{"oldest", "awaited", "old", "new"} {
		data := filepath.Join(dir, "data")
		require.NoError(t, os.MkdirAll(data, 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(data, "file"), []byte(strings.Repeat("x", 1<<20)), 0o600))
		require.NoError(t, k.take([]tree{{"volume/data", data}}, keptPod{Name: name, UID: name, At: now.Add(time.Duration(i-10) * time.Hour)}))
	}
	registry, fra := newRegistryServer(t), newImageStore(t)
	registry.push(t, "tool:1", runtime.GOARCH, 1)
	layer := pulledBy(t, registry, fra, "tool:1").Layers[0]
	blob, err := (&memoryPeers{stores: map[string]*volumes.Store{"fra": fra}}).Exporter("fra")(t.Context(), layer)
	require.NoError(t, err)
	require.NoError(t, store.Import(t.Context(), layer, blob))
	since := now.Add(-9*time.Hour - time.Minute) // before "awaited"
	packed := filepath.Join(dir, volumesDir, "blobs/sha256", strings.TrimPrefix(string(layer), "sha256:")+".tar.zst")
	require.NoError(t, os.Chtimes(packed, since, since))
	has := func() (names []string) {
		all, err := k.list()
		require.NoError(t, err)
		for _, p := range all {
			names = append(names, p.Name)
		}
		return names
	}

	require.NoError(t, k.shrink(t.Context()), "there is no limit")
	need, err := k.admit("awaited", 3<<20)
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
	require.NoError(t, k.makeRoom(1<<62), "as much as it can")
	require.Equal(t, []string{"awaited"}, has())
	require.NoError(t, k.giveBack(t.Context(), "awaited", nil))
	require.Empty(t, has())
	require.Empty(t, k.asked)
}

func TestAFileWithSeveralNamesTakesItsRoomOnce(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "table"), []byte(strings.Repeat("x", 1<<20)), 0o600))
	bytes, files, err := diskUsage(dir)
	require.NoError(t, err)
	for _, name := range []string{"monday", "tuesday"} {
		require.NoError(t, os.Link(filepath.Join(dir, "table"), filepath.Join(dir, name)))
	}
	linkedBytes, linkedFiles, err := diskUsage(dir)
	require.NoError(t, err)
	require.Less(t, linkedBytes, bytes+1<<20)
	require.Equal(t, files, linkedFiles)
}
