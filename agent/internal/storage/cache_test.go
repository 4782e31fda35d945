package storage

import (
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/state"
)

func TestCacheRestoresAndExpires(t *testing.T) {
	dir := t.TempDir()
	c := newCache(filepath.Join(dir, "kept"), agenttest.NewLayerStore(t), 0, slog.New(slog.DiscardHandler))
	dirs := []driver.Dir{{Name: "root/web", Path: filepath.Join(dir, "upper")}, {Name: "volume/data", Path: filepath.Join(dir, "data")}, {Name: "volume/none", Path: filepath.Join(dir, "none")}}
	write := func(content string) {
		for _, d := range dirs[:2] {
			require.NoError(t, os.MkdirAll(d.Path, 0o700))
			require.NoError(t, os.WriteFile(filepath.Join(d.Path, "file"), []byte(content), 0o600))
		}
	}
	now := time.Now()
	write("left")
	require.NoError(t, c.Put(dirs, CachedPod{Name: "web", UID: "one", At: now}))
	require.NoDirExists(t, dirs[0].Path)
	write("created later")
	require.NoError(t, c.Put(dirs, CachedPod{Name: "web", UID: "one", At: now}), "repeated after an agent restart")
	require.NoError(t, c.Restore(t.Context(), "one", dirs))
	for _, d := range dirs[:2] {
		content, err := os.ReadFile(filepath.Join(d.Path, "file"))
		require.NoError(t, err)
		require.Equal(t, "left", string(content))
	}
	left, err := c.List()
	require.NoError(t, err)
	require.Empty(t, left)

	for _, uid := range []string{"u-there", "u-old", "u-deleted"} {
		write(uid)
		at := now
		if uid == "u-old" {
			at = now.Add(-maxAge)
		}
		require.NoError(t, c.Put(dirs, CachedPod{Name: uid, UID: uid, At: at}))
	}
	require.NoError(t, os.Mkdir(filepath.Join(c.Dir, "half removed"), 0o700))
	require.NoError(t, c.sweep(state.New().View(), now), "the node has no mesh state yet")
	left, err = c.List()
	require.NoError(t, err)
	require.Len(t, left, 4)
	require.NoError(t, c.sweep(agenttest.ThreeNodes(t, "there", "old").Machine.View(), now))
	left, err = c.List()
	require.NoError(t, err)
	require.Len(t, left, 1)
	require.Equal(t, "u-there", left[0].UID)
}

type noDirs struct{ driver.Files }

func (noDirs) Dirs(state.Pod) ([]driver.Dir, error) { return nil, nil }

func TestASweepLeavesTheEntryThatIsBeingAdded(t *testing.T) {
	c := newCache(t.TempDir(), agenttest.NewLayerStore(t), 0, slog.New(slog.DiscardHandler))
	v := agenttest.ThreeNodes(t, "there").Machine.View()
	for range 10 {
		var added atomic.Bool
		go func() { c.Add(noDirs{}, state.Pod{UID: "u-there"}); added.Store(true) }()
		for !added.Load() {
			require.NoError(t, c.sweep(v, time.Now()))
		}
		require.DirExists(t, filepath.Join(c.Dir, "u-there"))
		require.NoError(t, c.Remove("u-there"))
	}
}
