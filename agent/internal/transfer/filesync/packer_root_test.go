//go:build root

package filesync

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/agenttest/nodetest"
	"github.com/drover-mesh/drover/agent/internal/driver/fileid"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// notifyingBuffer calls onWrite before each write.
type notifyingBuffer struct {
	bytes.Buffer
	onWrite func()
}

func (h *notifyingBuffer) Write(p []byte) (int, error) {
	h.onWrite()
	return h.Buffer.Write(p)
}

// The dump ends only after part of the volume was sent. Before it ends, it links a file under a new name, as CRIU does.
func TestVolumeIsSentDuringDump(t *testing.T) {
	p := state.Pod{Name: "db", UID: "u-db", Manifest: []byte(`{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "db"}, "spec": {
		"containers": [{"name": "db", "image": "db"}], "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "tables"}}]}}`)}
	ams, fra := nodetest.New(t, "ams"), nodetest.New(t, "fra")
	at := func(h *nodetest.Node, name string) string {
		return h.Node.StatePath("named/tables/data", name)
	}
	require.NoError(t, unix.Mount("disk", ams.Node.StateDir, "tmpfs", 0, ""))
	t.Cleanup(func() { require.NoError(t, unix.Unmount(ams.Node.StateDir, unix.MNT_DETACH)) })
	upper, err := syncer(ams).NewUpper(migrate.Plan{Pod: p, Chunks: true})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, upper.Close()) })
	require.NoError(t, os.WriteFile(at(ams, "table"), []byte("rows"), 0o600))

	dumped := make(chan struct{})
	sent := &notifyingBuffer{onWrite: sync.OnceFunc(func() {
		require.NoError(t, os.Link(at(ams, "table"), at(ams, "link_remap.7")))
		close(dumped)
	})}
	require.NoError(t, upper.PackLast(t.Context(), sent, dumped))
	require.NoError(t, syncer(fra).Apply(t.Context(), p, sent))

	table, err := os.Stat(at(fra, "table"))
	require.NoError(t, err)
	link, err := os.Stat(at(fra, "link_remap.7"))
	require.NoError(t, err)
	require.True(t, os.SameFile(table, link))
	rows, err := os.ReadFile(at(fra, "table"))
	require.NoError(t, err)
	require.Equal(t, "rows", string(rows))
}

func TestApplyStopsAtDiskLimit(t *testing.T) {
	for what, tables := range map[string]int{"a large file": 1, "copies of a file, sent once": 24} {
		t.Run(what, func(t *testing.T) {
			p, ams, fra := agenttest.PodWithVolume(), nodetest.New(t, "ams"), nodetest.WithLimit(t, 4*agenttest.MiB)
			require.NoError(t, os.MkdirAll(ams.Node.VolumeDir("tables"), 0o700))
			for i := range tables {
				require.NoError(t, os.WriteFile(filepath.Join(ams.Node.VolumeDir("tables"), fmt.Sprint(i)), bytes.Repeat([]byte("x"), 3*disk.CheckEvery/tables), 0o600))
			}
			var sent bytes.Buffer
			f := syncer(ams).NewPacker(p)
			f.DedupRounds = 1
			dirs, err := ams.Driver.MakeDirs(p)
			require.NoError(t, err)
			require.NoError(t, compress(&sent, func(z *zstd.Encoder) error { return f.pack(t.Context(), z, dirs, inUse{}) }))

			_, err = syncer(fra).ApplyWithinLimit(t.Context(), p, bytes.NewReader(sent.Bytes()))
			require.ErrorContains(t, err, "its diskLimit is 4MiB: no space is left for the pod's files")
			u, err := fra.Quota.Usage(t.Context())
			require.NoError(t, err)
			require.Less(t, u.Used, int64(4*agenttest.MiB+disk.CheckEvery))
			require.NoError(t, syncer(fra).Apply(t.Context(), p, &sent), "a restore from a checkpoint ignores the limit")
		})
	}
}

// syncer returns a node's file syncer. It has no freezer, so it can pack only frozen pods.
func syncer(n *nodetest.Node) *Syncer {
	return &Syncer{Finder: new(fileid.Finder), Driver: n.Driver, Quota: n.Quota, Log: n.Log}
}

func TestPackToFileKeepsReserveFree(t *testing.T) {
	dir := t.TempDir()
	agenttest.MountDisk(t, dir, checkpoint.Spare+disk.CheckEvery)
	changes := func(bytes int64) func(context.Context, io.Writer) error {
		return func(_ context.Context, w io.Writer) error {
			_, err := io.CopyN(w, rand.NewChaCha8([32]byte{}), bytes)
			return err
		}
	}
	require.NoError(t, PackToFile(t.Context(), filepath.Join(dir, "0"), changes(1<<20)))
	require.ErrorContains(t, PackToFile(t.Context(), filepath.Join(dir, "1"), changes(4*disk.CheckEvery)), "1024 MiB must stay free")
	free, err := disk.Free(dir)
	require.NoError(t, err)
	require.GreaterOrEqual(t, free, int64(checkpoint.Spare-disk.CheckEvery))
}
