package agent

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// filesHost is a host that can have the files of pods without containers.
func filesHost(t *testing.T, node string) *host {
	t.Helper()
	return hostIn(t, node, t.TempDir())
}

// hostIn is filesHost with that state directory.
func hostIn(t *testing.T, node, dir string) *host {
	t.Helper()
	h := &host{node: node, stateDir: dir, layers: newImageStore(t), log: slog.New(slog.DiscardHandler)}
	require.NoError(t, durable.MkdirAll(filepath.Join(dir, replicaFiles), 0o700))
	var err error
	h.checkpoints, err = checkpoint.Open(filepath.Join(dir, "checkpoints"))
	require.NoError(t, err)
	h.kept = newKept(filepath.Join(dir, keptFiles), h.layers, 0, h.log)
	h.replicas = newReplicas(filepath.Join(dir, replicaFiles), h)
	return h
}

func TestReplicaFollowsStandbys(t *testing.T) {
	p := state.Pod{Name: "db", UID: "u-db", Manifest: []byte(`{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "db"}, "spec": {
		"containers": [{"name": "db", "image": "db"}], "volumes": [{"name": "data", "emptyDir": {}}]}}`)}
	ams, fra := filesHost(t, "ams"), filesHost(t, "fra")
	trees, err := ams.trees(p)
	require.NoError(t, err)
	require.Len(t, trees, 1)
	file := func(h *host) string { return filepath.Join(h.stateDir, emptyDirs, "u-db/data/data/table") }
	upper := &files{host: ams, pod: p, last: map[string]volumes.Manifest{}}
	generation := 0
	// standby makes one at ams of what the file has become, and sends it to fra.
	standby := func(name, since, content string) {
		d, err := ams.checkpoints.Draft(name, 0)
		require.NoError(t, err)
		require.NoError(t, os.Mkdir(filepath.Join(d.Dir, filesDir), 0o700))
		for _, text := range []string{"half of " + content, content} {
			require.NoError(t, os.WriteFile(file(ams), []byte(text), 0o600))
			require.NoError(t, packTo(t.Context(), filepath.Join(d.Dir, filesDir, string(rune('0'+generation))), upper.packDumped))
			generation++
		}
		_, err = d.Commit(t.Context(), checkpoint.Checkpoint{Pod: p, Node: "ams", Standby: true, Since: since, Taken: time.Unix(int64(generation), 0)})
		require.NoError(t, err)
		var sent bytes.Buffer
		require.NoError(t, ams.checkpoints.Send(t.Context(), name, &sent))
		_, err = fra.checkpoints.Receive(t.Context(), &sent, func(checkpoint.Checkpoint) error { return nil })
		require.NoError(t, err)
	}
	record := filepath.Join(fra.stateDir, replicaFiles, "u-db", followedFile)
	standby("one", "", "what it was")
	standby("two", "one", "what it is")
	require.ErrorContains(t, fra.replicas.follow(t.Context(), "two"), "generation 0 of them is missing")
	require.NoError(t, fra.replicas.follow(t.Context(), "one"))
	before, err := os.ReadFile(record)
	require.NoError(t, err)
	require.NoError(t, fra.checkpoints.Remove("one"))
	require.NoError(t, fra.replicas.follow(t.Context(), "two"))
	require.NoError(t, os.WriteFile(record, before, 0o600)) // as if the node had died before it could note it
	require.NoError(t, fra.replicas.sweep(nil))

	places, err := fra.trees(p)
	require.NoError(t, err)
	require.NoError(t, fra.bringNear(t.Context(), p, places)) // a move begins, and comes to nothing
	require.FileExists(t, file(fra))
	require.NoError(t, fra.kept.take(places, keptPod{Name: p.Name, UID: p.UID}))

	require.NoError(t, fra.replicas.follow(t.Context(), "two"))
	standby("three", "two", "what it will be")
	require.NoError(t, fra.replicas.follow(t.Context(), "three"))
	require.NoError(t, fra.replicas.follow(t.Context(), "two"), "who looked before there was a newer one")
	require.ErrorContains(t, fra.replicas.give(t.Context(), p, "two"), `those of standby "three"`)

	for range 2 { // the first try doesn't come to run the pod, and CRIU leaves something
		require.NoError(t, fra.replicas.give(t.Context(), p, "three"))
		content, err := os.ReadFile(file(fra))
		require.NoError(t, err)
		require.Equal(t, "what it will be", string(content))
		left := file(fra) + ".cr.1f.ghost"
		require.NoFileExists(t, left)
		require.NoError(t, os.WriteFile(left, nil, 0o600))
		require.NoError(t, fra.replicas.takeBack(p))
		require.NoFileExists(t, file(fra))
	}

	require.NoError(t, fra.replicas.give(t.Context(), p, "three"))
	require.NoError(t, fra.replicas.run(p.UID, true))
	require.NoError(t, fra.replicas.takeBack(p))
	require.FileExists(t, file(fra), "they are the pod's now")
	ran, err := fra.replicas.ranBefore(p.UID, "three")
	require.NoError(t, err)
	require.False(t, ran)
	text, err := os.ReadFile(record)
	require.NoError(t, err)
	boot, err := os.ReadFile(bootID)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(record, bytes.Replace(text, bytes.TrimSpace(boot), []byte("another boot"), 1), 0o600))
	ran, err = fra.replicas.ranBefore(p.UID, "three")
	require.NoError(t, err)
	require.True(t, ran)

	require.NoError(t, fra.checkpoints.Remove("three"))
	require.NoError(t, fra.checkpoints.Remove("two"))
	require.NoError(t, fra.replicas.sweep(nil))
	left, err := os.ReadDir(fra.replicas.dir)
	require.NoError(t, err)
	require.Empty(t, left)
}
