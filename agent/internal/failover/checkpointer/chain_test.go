package checkpointer

import (
	"bytes"
	"encoding/gob"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/agenttest/nodetest"
	"github.com/drover-mesh/drover/agent/internal/driver/fileid"
	"github.com/drover-mesh/drover/agent/internal/transfer/filesync"
	"github.com/drover-mesh/drover/agent/internal/transfer/memsync"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// A restarted agent loads a saved chain only once, and only if nothing has changed since it was saved.
func TestSavedChainIsLoadedOnceIfValid(t *testing.T) {
	for _, c := range []struct {
		name        string
		pending     bool   // the last standby may not have arrived
		committed   string // the standby in the committed state
		epoch       uint64
		change      func(*savedChain)
		wantChain   bool
		wantPending bool
	}{
		{name: "delivered", committed: "two", epoch: 3, wantChain: true},
		{name: "not delivered", pending: true, committed: "one", epoch: 3, wantChain: true, wantPending: true},
		{name: "delivered, but only the mesh knows", pending: true, committed: "two", epoch: 3, wantChain: true},
		{name: "the mesh has a different standby", committed: "three", epoch: 3},
		{name: "the mesh has an older standby", committed: "one", epoch: 3},
		{name: "the pod was away", committed: "two", epoch: 5},
		{name: "the host rebooted", committed: "two", epoch: 3, change: func(saved *savedChain) { saved.Boot = "before" }},
		{name: "another release wrote it", committed: "two", epoch: 3, change: func(saved *savedChain) { saved.Form++ }},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := nodetest.New(t, "ams")
			cp := &Checkpointer{Node: h.Node, Driver: h.Driver, Checkpoints: h.Checkpoints, FileSync: &filesync.Syncer{Finder: new(fileid.Finder), Driver: h.Driver}}
			p := state.Pod{Name: "db", UID: "u-db", Epoch: 3}
			chain := &Chain{Files: cp.FileSync.NewPacker(p), Next: 4, Pending: c.pending}
			for name, since := range map[string]string{"one": "", "two": "one"} {
				d, err := h.Checkpoints.Draft(name, 0)
				require.NoError(t, err)
				made, err := d.Commit(t.Context(), checkpoint.Checkpoint{Pod: p, Standby: true, Since: since, Taken: time.Unix(1, 0)})
				require.NoError(t, err)
				if name == "two" {
					chain.Last = made
				}
			}
			require.NoError(t, cp.SaveChain(p.UID, "fra", chain))
			if c.change != nil {
				changeSaved(t, cp.savedFile(p.UID), c.change)
			}
			p.Epoch, p.Standby = c.epoch, &state.Standby{Checkpoint: c.committed}
			got, node, err := cp.LoadChain(p)
			require.NoError(t, err)
			require.Equal(t, c.wantChain, got != nil)
			if c.wantChain {
				require.Equal(t, "fra", node)
				require.Equal(t, 4, got.Next)
				require.Equal(t, "two", got.Last.Name)
				require.Equal(t, c.wantPending, got.Pending)
			}
			again, _, err := cp.LoadChain(p)
			require.NoError(t, err)
			require.Nil(t, again)
			left, err := filepath.Glob(filepath.Join(cp.savedDir(), "*"))
			require.NoError(t, err)
			require.Empty(t, left)
		})
	}
}

func changeSaved(t *testing.T, path string, change func(*savedChain)) {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	var saved savedChain
	require.NoError(t, gob.NewDecoder(bytes.NewReader(data)).Decode(&saved))
	change(&saved)
	var changed bytes.Buffer
	require.NoError(t, gob.NewEncoder(&changed).Encode(saved))
	require.NoError(t, os.WriteFile(path, changed.Bytes(), 0o600))
}

func TestOnlyFirstCheckpointNeedsSpaceForWholePod(t *testing.T) {
	f := migrate.Facts{UpperBytes: 60 << 30, MemoryBytes: 4 << 30, ImageBytes: 1 << 20}
	chain := &Chain{Memory: &memsync.Log{Omissions: migrate.Omissions{SharedPages: true}}}
	require.Equal(t, int64(64<<30), chain.spaceNeeded(f))
	chain.Last.Name = "first"
	require.Equal(t, f.ImageBytes, chain.spaceNeeded(f))
	chain.Memory = nil
	require.Equal(t, f.MemoryBytes, chain.spaceNeeded(f), "each checkpoint has all memory in its images")
}
