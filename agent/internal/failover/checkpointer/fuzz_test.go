package checkpointer

import (
	"bytes"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/transfer/filesync"
	"github.com/drover-mesh/drover/state"
)

// A saved chain is read only once, also if it is damaged, and continues only a checkpoint that exists.
func FuzzLoadChain(f *testing.F) {
	store, err := checkpoint.Open(f.TempDir())
	require.NoError(f, err)
	cp := &Checkpointer{Node: &node.Node{RunDir: f.TempDir()}, Checkpoints: store, FileSync: &filesync.Syncer{}}
	pod := state.Pod{Name: "redis", UID: "u1", Manifest: []byte("{}"), Standby: &state.Standby{Checkpoint: "noon"}}
	draft, err := store.Draft("noon", 0)
	require.NoError(f, err)
	last, err := draft.Commit(f.Context(), checkpoint.Checkpoint{Pod: pod})
	require.NoError(f, err)
	require.NoError(f, cp.SaveChain(pod.UID, "fra", &Chain{Last: last, Files: cp.FileSync.NewPacker(pod)}))
	path := cp.savedFile(pod.UID)
	seed, err := os.ReadFile(path)
	require.NoError(f, err)
	f.Add(seed)
	f.Fuzz(func(t *testing.T, data []byte) {
		require.NoError(t, os.WriteFile(path, data, 0o600))
		chain, _, err := cp.LoadChain(pod)
		require.NoFileExists(t, path)
		if chain != nil || bytes.Equal(data, seed) {
			require.NoError(t, err)
			require.Equal(t, last.Name, chain.Last.Name)
		}
	})
}
