package storage

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/state"
)

func TestKeptFilesComeBackOrGo(t *testing.T) {
	dir := t.TempDir()
	k := newCache(filepath.Join(dir, "kept"), agenttest.NewLayerStore(t), 0, slog.New(slog.DiscardHandler))
	trees := []driver.Dir{{Name: "root/web", Path: filepath.Join(dir, "upper")}, {Name: "volume/data", Path: filepath.Join(dir, "data")}, {Name: "volume/none", Path: filepath.Join(dir, "none")}}
	write := func(content string) {
		for _, tree := range trees[:2] {
			require.NoError(t, os.MkdirAll(tree.Path, 0o700))
			require.NoError(t, os.WriteFile(filepath.Join(tree.Path, "file"), []byte(content), 0o600))
		}
	}
	now := time.Now()
	write("left")
	require.NoError(t, k.Put(trees, CachedPod{Name: "web", UID: "one", At: now}))
	require.NoDirExists(t, trees[0].Path)
	write("made since")
	require.NoError(t, k.Put(trees, CachedPod{Name: "web", UID: "one", At: now}), "again, by an agent that was restarted meanwhile")
	require.NoError(t, k.Restore(t.Context(), "one", trees))
	for _, tree := range trees[:2] {
		content, err := os.ReadFile(filepath.Join(tree.Path, "file"))
		require.NoError(t, err)
		require.Equal(t, "left", string(content))
	}
	left, err := k.List()
	require.NoError(t, err)
	require.Empty(t, left)

	for _, uid := range []string{"u-there", "u-old", "u-deleted"} {
		write(uid)
		at := now
		if uid == "u-old" {
			at = now.Add(-maxAge)
		}
		require.NoError(t, k.Put(trees, CachedPod{Name: uid, UID: uid, At: at}))
	}
	require.NoError(t, os.Mkdir(filepath.Join(k.Dir, "half removed"), 0o700))
	require.NoError(t, k.sweep(state.New().View(), now), "a node that has heard nothing of the mesh")
	left, err = k.List()
	require.NoError(t, err)
	require.Len(t, left, 4)
	require.NoError(t, k.sweep(agenttest.ThreeNodes(t, "there", "old").Machine.View(), now))
	left, err = k.List()
	require.NoError(t, err)
	require.Len(t, left, 1)
	require.Equal(t, "u-there", left[0].UID)
}
