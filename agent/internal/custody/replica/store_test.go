package replica

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/agenttest/nodetest"
	"github.com/drover-mesh/drover/agent/internal/driver/fileid"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/transfer/filesync"
	"github.com/drover-mesh/drover/state"
)

func TestReplicaFollowsStandbys(t *testing.T) {
	p := state.Pod{Name: "db", UID: "u-db", Manifest: []byte(`{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "db"}, "spec": {
		"containers": [{"name": "db", "image": "db"}], "volumes": [{"name": "data", "emptyDir": {}}]}}`)}
	ams, fra := nodetest.New(t, "ams"), withReplicas(nodetest.New(t, "fra"))
	dirs, err := ams.Driver.MakeDirs(p)
	require.NoError(t, err)
	require.Len(t, dirs, 1)
	file := func(h *nodetest.Node) string {
		return h.Node.StatePath(node.EmptyDirs, "u-db/data/data/table")
	}
	upper := syncer(ams).NewPacker(p)
	generation := 0
	// standby writes the file on ams, takes a standby, and sends it to fra.
	standby := func(name, since, content string) {
		d, err := ams.Checkpoints.Draft(name, 0)
		require.NoError(t, err)
		require.NoError(t, os.Mkdir(filepath.Join(d.Dir, storage.FilesDir), 0o700))
		for _, text := range []string{"half of " + content, content} {
			require.NoError(t, os.WriteFile(file(ams), []byte(text), 0o600))
			require.NoError(t, filesync.PackToFile(t.Context(), filepath.Join(d.Dir, storage.FilesDir, string(rune('0'+generation))), upper.PackFrozen))
			generation++
		}
		_, err = d.Commit(t.Context(), checkpoint.Checkpoint{Pod: p, Node: "ams", Standby: true, Since: since, Taken: time.Unix(int64(generation), 0)})
		require.NoError(t, err)
		var sent bytes.Buffer
		require.NoError(t, ams.Checkpoints.Send(t.Context(), name, &sent))
		_, err = fra.Checkpoints.Receive(t.Context(), &sent, func(checkpoint.Checkpoint) error { return nil })
		require.NoError(t, err)
	}
	record := fra.Node.Node.StatePath(node.ReplicasDir, "u-db", positionFile)
	standby("one", "", "what it was")
	standby("two", "one", "what it is")
	require.ErrorContains(t, fra.Replicas.Advance(t.Context(), "two"), "file generation 0 is missing")
	require.NoError(t, fra.Replicas.Advance(t.Context(), "one"))
	before, err := os.ReadFile(record)
	require.NoError(t, err)
	require.NoError(t, fra.Checkpoints.Remove("one"))
	require.NoError(t, fra.Replicas.Advance(t.Context(), "two"))
	require.NoError(t, os.WriteFile(record, before, 0o600)) // as if the node had crashed before saving the position
	require.NoError(t, fra.Replicas.Sweep(nil))

	places, err := fra.Driver.MakeDirs(p)
	require.NoError(t, err)
	require.NoError(t, fra.Replicas.CopyTo(t.Context(), p, places)) // a move starts and is aborted
	require.FileExists(t, file(fra.Node))
	require.NoError(t, fra.Cache.Put(places, storage.CachedPod{Name: p.Name, UID: p.UID}))

	require.NoError(t, fra.Replicas.Advance(t.Context(), "two"))
	standby("three", "two", "what it will be")
	require.NoError(t, fra.Replicas.Advance(t.Context(), "three"))
	require.NoError(t, fra.Replicas.Advance(t.Context(), "two"), "an older standby changes nothing")
	require.ErrorContains(t, fra.Replicas.Promote(t.Context(), p, "two"), `holds the files of standby "three"`)

	for range 2 { // the first restore fails, and CRIU leaves a ghost file
		require.NoError(t, fra.Replicas.Promote(t.Context(), p, "three"))
		content, err := os.ReadFile(file(fra.Node))
		require.NoError(t, err)
		require.Equal(t, "what it will be", string(content))
		left := file(fra.Node) + ".cr.1f.ghost"
		require.NoFileExists(t, left)
		require.NoError(t, os.WriteFile(left, nil, 0o600))
		require.NoError(t, fra.Replicas.Demote(p))
		require.NoFileExists(t, file(fra.Node))
	}

	require.NoError(t, fra.Replicas.Promote(t.Context(), p, "three"))
	require.NoError(t, fra.Replicas.SetRunning(p.UID, true))
	require.NoError(t, fra.Replicas.Demote(p))
	require.FileExists(t, file(fra.Node), "the files now belong to the pod")
	ran, err := fra.Replicas.RanBeforeBoot(p.UID, "three")
	require.NoError(t, err)
	require.False(t, ran)
	text, err := os.ReadFile(record)
	require.NoError(t, err)
	boot, err := os.ReadFile(node.BootIDFile)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(record, bytes.Replace(text, bytes.TrimSpace(boot), []byte("another boot"), 1), 0o600))
	ran, err = fra.Replicas.RanBeforeBoot(p.UID, "three")
	require.NoError(t, err)
	require.True(t, ran)

	require.NoError(t, fra.Checkpoints.Remove("three"))
	require.NoError(t, fra.Checkpoints.Remove("two"))
	require.NoError(t, fra.Replicas.Sweep(nil))
	left, err := os.ReadDir(fra.Replicas.root())
	require.NoError(t, err)
	require.Empty(t, left)
}

// syncer returns a node's file syncer. It has no freezer, so it can pack only frozen pods.
func syncer(n *nodetest.Node) *filesync.Syncer {
	return &filesync.Syncer{Finder: new(fileid.Finder), Driver: n.Driver, Quota: n.Quota, Log: n.Log}
}

// testNode is a node that keeps replicas.
type testNode struct {
	*nodetest.Node
	Replicas *Store
}

func withReplicas(n *nodetest.Node) *testNode {
	return &testNode{n, &Store{Node: n.Node, Driver: n.Driver, Cache: n.Cache, Checkpoints: n.Checkpoints, Quota: n.Quota}}
}
