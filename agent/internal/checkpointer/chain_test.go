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
	"github.com/drover-mesh/drover/agent/internal/filesync"
	"github.com/drover-mesh/drover/agent/internal/memsync"
	"github.com/drover-mesh/drover/agent/internal/nodetest"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// The next agent goes on with the standbys of a pod only if all is as the last one left it, and once.
func TestLineageIsInherited(t *testing.T) {
	for _, c := range []struct {
		name   string
		owed   bool   // the last standby may not have arrived
		agreed string // the standby that the mesh knows of
		epoch  uint64
		change func(*savedChain)
		there  bool
		owes   bool
	}{
		{name: "it has arrived", agreed: "two", epoch: 3, there: true},
		{name: "it has not", owed: true, agreed: "one", epoch: 3, there: true, owes: true},
		{name: "it has, and only the mesh heard of it", owed: true, agreed: "two", epoch: 3, there: true},
		{name: "the mesh knows of another", agreed: "three", epoch: 3},
		{name: "the mesh has gone back", agreed: "one", epoch: 3},
		{name: "the pod was away", agreed: "two", epoch: 5},
		{name: "the host was booted", agreed: "two", epoch: 3, change: func(b *savedChain) { b.Boot = "before" }},
		{name: "another release wrote it", agreed: "two", epoch: 3, change: func(b *savedChain) { b.Form++ }},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := nodetest.New(t, "ams")
			cp := &Checkpointer{Node: h.Node, Checkpoints: h.Checkpoints, FileSync: &filesync.Syncer{Driver: h.Driver}}
			p := state.Pod{Name: "db", UID: "u-db", Epoch: 3}
			l := &Chain{Files: cp.FileSync.NewPacker(p), Next: 4, Pending: c.owed}
			for name, since := range map[string]string{"one": "", "two": "one"} {
				d, err := h.Checkpoints.Draft(name, 0)
				require.NoError(t, err)
				made, err := d.Commit(t.Context(), checkpoint.Checkpoint{Pod: p, Standby: true, Since: since, Taken: time.Unix(1, 0)})
				require.NoError(t, err)
				if name == "two" {
					l.Last = made
				}
			}
			require.NoError(t, cp.SaveChain(p.UID, "fra", l))
			if c.change != nil {
				changeBequest(t, cp.savedFile(p.UID), c.change)
			}
			p.Epoch, p.Standby = c.epoch, &state.Standby{Checkpoint: c.agreed}
			got, node, err := cp.LoadChain(p)
			require.NoError(t, err)
			require.Equal(t, c.there, got != nil)
			if c.there {
				require.Equal(t, "fra", node)
				require.Equal(t, 4, got.Next)
				require.Equal(t, "two", got.Last.Name)
				require.Equal(t, c.owes, got.Pending)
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

func changeBequest(t *testing.T, path string, change func(*savedChain)) {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	var b savedChain
	require.NoError(t, gob.NewDecoder(bytes.NewReader(data)).Decode(&b))
	change(&b)
	var changed bytes.Buffer
	require.NoError(t, gob.NewEncoder(&changed).Encode(b))
	require.NoError(t, os.WriteFile(path, changed.Bytes(), 0o600))
}

func TestOnlyTheFirstOfALineageNeedsRoomForAllOfThePod(t *testing.T) {
	f := migrate.Facts{UpperBytes: 60 << 30, MemoryBytes: 4 << 30, ImageBytes: 1 << 20}
	l := &Chain{Memory: &memsync.Log{Omissions: migrate.Omissions{SharedPages: true}}}
	require.Equal(t, int64(64<<30), l.spaceNeeded(f))
	l.Last.Name = "first"
	require.Equal(t, f.ImageBytes, l.spaceNeeded(f))
	l.Memory = nil
	require.Equal(t, f.MemoryBytes, l.spaceNeeded(f), "all memory is in the images of each")
}
