//go:build root

package replica

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/agenttest/nodetest"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/internal/transfer/filesync"
	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/state"
)

func TestAFailoverKeepsInodeNumbers(t *testing.T) {
	p := state.Pod{Name: "db", UID: "u-db", Manifest: []byte(`{"apiVersion": "v1", "kind": "Pod",
		"metadata": {"name": "db", "annotations": {"storage.drover.dev/file-identity": "keep"}},
		"spec": {"containers": [{"name": "db", "image": "db"}], "volumes": [{"name": "data", "emptyDir": {}}]}}`)}
	ams, fra := nodetest.New(t, "ams"), withReplicas(nodetest.New(t, "fra"))
	t.Cleanup(func() { require.NoError(t, fra.Driver.RemoveDirs(p)) })
	file := func(h *nodetest.Node) string { return h.Node.StatePath(node.EmptyDirs, "u-db/data/data/table") }
	inode := func(h *nodetest.Node) uint64 {
		info, err := os.Stat(file(h))
		require.NoError(t, err)
		return info.Sys().(*syscall.Stat_t).Ino
	}
	_, err := ams.Driver.MakeDirs(p)
	require.NoError(t, err)
	const size = 1 << 20
	require.NoError(t, os.WriteFile(file(ams), bytes.Repeat([]byte{1}, size), 0o600))
	d, err := fra.Checkpoints.Draft("one", 0)
	require.NoError(t, err)
	require.NoError(t, os.Mkdir(filepath.Join(d.Dir, storage.FilesDir), 0o700))
	require.NoError(t, filesync.PackToFile(t.Context(), filepath.Join(d.Dir, storage.FilesDir, "0"), syncer(ams).NewPacker(p).PackFrozen))
	_, err = d.Commit(t.Context(), checkpoint.Checkpoint{Pod: p, Node: "ams", Standby: true, Taken: time.Now()})
	require.NoError(t, err)

	for range 2 { // the first restore fails
		require.NoError(t, fra.Replicas.Demote(p))
		require.NoError(t, fra.Replicas.Promote(t.Context(), p, "one"))
		require.Equal(t, inode(ams), inode(fra.Node))
	}

	under, err := disk.Of(file(fra.Node))
	require.NoError(t, err)
	used := disk.NewTally(under.Device)
	require.NoError(t, used.Add(t.Context(), fra.Node.Node.StatePath(node.EmptyDirs)))
	require.GreaterOrEqual(t, used.Bytes(), int64(size), "files on an image count toward the disk limit")

	fra.Cache.Add(fra.Driver, p)
	require.NoError(t, fra.Driver.RemoveDirs(p))
	dirs, err := fra.Driver.MakeDirs(p)
	require.NoError(t, err)
	require.NoFileExists(t, file(fra.Node))
	require.NoError(t, fra.Cache.Restore(t.Context(), p.UID, dirs))
	require.Equal(t, inode(ams), inode(fra.Node), "the image was cached")
}

func TestNoRoomForAnImage(t *testing.T) {
	root := t.TempDir()
	agenttest.MountDisk(t, root, 140<<20)
	from, to := filepath.Join(root, "replica"), filepath.Join(root, "volume", "data")
	require.NoError(t, disk.EmptyDirs(from, to))
	require.NoError(t, os.WriteFile(filepath.Join(from, "table"), make([]byte, 8<<20), 0o600))
	require.NoError(t, saveLayout(t.Context(), from, inodes.Layout{Inodes: 1 << 24}))
	require.ErrorIs(t, prepare(t.Context(), to, from), disk.ErrNoRoom, "a move fails")

	var log bytes.Buffer
	rs := &Store{Log: slog.New(slog.NewTextHandler(&log, nil))}
	require.NoError(t, rs.prepareOrUsePlain(t.Context(), state.Pod{Name: "db"}, to, from), "a failover goes on")
	require.Contains(t, log.String(), "numbers of a pod's files change")
	require.NoError(t, disk.ReplaceTree(t.Context(), to, from))

	require.ErrorIs(t, disk.EnsureImage(t.Context(), to, inodes.Layout{Inodes: 1 << 24}), disk.ErrNoRoom)
	require.False(t, inodes.OnImage(to))
	require.FileExists(t, filepath.Join(to, "table"))
}
