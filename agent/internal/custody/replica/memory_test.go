package replica

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/agenttest/nodetest"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
	"github.com/drover-mesh/drover/agent/pager/store"
	"github.com/drover-mesh/drover/state"
)

// A replica has the memory of its standbys, also after a compaction and after a new chain.
func TestReplicaMemory(t *testing.T) {
	const pages = 5000 // enough to trigger a compaction
	p, fra := state.Pod{Name: "db", UID: "u-db"}, withReplicas(nodetest.New(t, "fra"))
	space, hasher := pager.Space{Container: "db", Pid: 1}, batch.NewHasher(1)
	content := make([][]byte, pages)
	random := rand.NewChaCha8([32]byte{})
	// standby adds a standby with the given number of changed pages.
	standby := func(name, chain string, number, changed int) (string, batch.Sum) {
		d, err := fra.Checkpoints.Draft(name, 0)
		require.NoError(t, err)
		require.NoError(t, os.Mkdir(filepath.Join(d.Dir, storage.MemoryDir), 0o700))
		var stream bytes.Buffer
		var sum batch.Sum
		e, err := batch.NewEncoder(&stream, batch.EncoderOptions{Seed: 1})
		require.NoError(t, err)
		for i := range changed {
			content[i] = make([]byte, pager.PageSize)
			_, _ = random.Read(content[i])
			require.NoError(t, e.Pages(pager.Run{Space: space, Start: uint64(i) * pager.PageSize, Pages: 1}, pager.Slot(i+1), content[i]))
		}
		for i, c := range content {
			sum.Add(hasher, hasher.Space(space), uint64(i)*pager.PageSize, hasher.Page(c))
		}
		require.NoError(t, e.Sum(sum))
		require.NoError(t, e.Flush())
		require.NoError(t, os.WriteFile(filepath.Join(d.Dir, storage.MemoryDir, fmt.Sprint(number)), stream.Bytes(), 0o600))
		total, err := json.Marshal(migrate.Sum{Entries: sum.Entries, Digest: [2]uint64{sum.Hi, sum.Lo}})
		require.NoError(t, err)
		c, err := d.Commit(t.Context(), checkpoint.Checkpoint{Pod: p, Standby: true, Pages: total})
		require.NoError(t, err)
		for range 2 { // it must be idempotent
			require.NoError(t, fra.Replicas.addMemory(c, chain))
		}
		require.NoError(t, fra.Replicas.savePosition(p.UID, position{Standby: name, Chain: chain}))
		return name, sum
	}
	// restored checks the memory that a restore would get.
	restored := func(standby string, sum batch.Sum) {
		s, err := store.Create(filepath.Join(t.TempDir(), "store"), 0)
		require.NoError(t, err)
		defer s.Close()
		require.NoError(t, fra.Replicas.LoadMemory(t.Context(), p.UID, standby, s))
		require.NoError(t, s.Seal(sum))
	}
	count := func(chain string) int {
		all, err := os.ReadDir(fra.Replicas.memoryDir(p.UID, chain))
		require.NoError(t, err)
		return len(all)
	}

	restored(standby("one", "one", 0, pages))
	restored(standby("two", "one", 1, 10))
	require.NoError(t, fra.Replicas.Compact(t.Context(), p.UID))
	require.Equal(t, 2, count("one"), "ten pages don't trigger a compaction")
	_, sum := standby("three", "one", 2, pages)
	require.NoError(t, fra.Replicas.Compact(t.Context(), p.UID))
	require.Equal(t, 1, count("one"))
	restored("three", sum)
	restored(standby("four", "one", 3, 100))
	require.Equal(t, 2, count("one"))

	restored(standby("five", "five", 0, pages))
	require.Equal(t, 1, count(""), "the old chain is removed")
}
