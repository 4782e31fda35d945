package scrub

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/agenttest/nodetest"
	"github.com/drover-mesh/drover/agent/internal/driver/fileid"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/transfer/filesync"
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
	"github.com/drover-mesh/drover/state"
)

// standbyFixture is a node that stores the standby of a pod on fra.
type standbyFixture struct {
	*Scrubber
	pod     state.Pod
	fra     *nodetest.Node
	t       *testing.T
	replica string
	files   *filesync.Packer // at fra
	made    int
	older   bool // fra runs an older release
}

func newStandbyFixture(t *testing.T) *standbyFixture {
	p := state.Pod{Name: "redis", UID: "u1", Manifest: []byte(`{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "db"}, "spec": {
		"containers": [{"name": "db", "image": "db"}], "volumes": [{"name": "data", "emptyDir": {}}]}}`)}
	sc, dir, _ := newScrubber(t)
	fra := nodetest.New(t, "fra")
	return &standbyFixture{
		Scrubber: sc, pod: p, fra: fra, t: t, replica: filepath.Join(dir, node.ReplicasDir, p.UID),
		files: (&filesync.Syncer{Finder: new(fileid.Finder), Driver: fra.Driver}).NewPacker(p),
	}
}

// next creates a standby with one changed file and one changed page, and returns its name. The first has a second file.
func (s *standbyFixture) next() string {
	t, n := s.t, fmt.Sprint(s.made)
	dirs, err := s.fra.Driver.MakeDirs(s.pod)
	require.NoError(t, err)
	content := bytes.Repeat([]byte{byte(s.made + 1)}, pager.PageSize)
	require.NoError(t, os.WriteFile(filepath.Join(dirs[0].Path, "journal"), content, 0o600))
	if s.made == 0 {
		require.NoError(t, os.WriteFile(filepath.Join(dirs[0].Path, "table"), content, 0o600))
	}
	d, err := s.Checkpoints.Draft("db-"+n, 0)
	require.NoError(t, err)
	for _, dir := range []string{storage.FilesDir, storage.MemoryDir} {
		require.NoError(t, os.Mkdir(filepath.Join(d.Dir, dir), 0o700))
	}
	require.NoError(t, filesync.PackToFile(t.Context(), filepath.Join(d.Dir, storage.FilesDir, n), s.files.PackFrozen))
	var pages bytes.Buffer
	e, err := batch.NewEncoder(&pages, batch.EncoderOptions{Seed: 1})
	require.NoError(t, err)
	require.NoError(t, e.Pages(pager.Run{Space: pager.Space{Container: "db", Pid: 1}, Pages: 1}, 1, content))
	require.NoError(t, e.Flush())
	require.NoError(t, os.WriteFile(filepath.Join(d.Dir, storage.MemoryDir, n), pages.Bytes(), 0o600))
	s.made++
	c := checkpoint.Checkpoint{Pod: s.pod, Node: "fra", Standby: true, Taken: time.Unix(int64(s.made), 0), Pages: []byte("{}")}
	if !s.older {
		c.Trees, err = json.Marshal(s.files.Fingerprints())
		require.NoError(t, err)
	}
	c, err = d.Commit(t.Context(), c)
	require.NoError(t, err)
	return c.Name
}

// renew advances the replica to a new standby, and removes the previous one.
func (s *standbyFixture) renew() {
	require.NoError(s.t, s.Replicas.Advance(s.t.Context(), s.next()))
	if s.made > 1 {
		require.NoError(s.t, s.Checkpoints.Remove(fmt.Sprint("db-", s.made-2)))
	}
}

func (s *standbyFixture) damaged() []api.Damage {
	r, err := s.Scrub(s.t.Context(), "", func(api.ScrubProgress) {})
	require.NoError(s.t, err)
	return r.Damaged
}

func flipBit(at int) func(path string) error {
	return func(path string) error {
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		content[at] ^= 1
		return os.WriteFile(path, content, 0o600)
	}
}

func TestScrubRemovesADamagedStandby(t *testing.T) {
	for name, c := range map[string]struct {
		path   string
		damage func(string) error
		reason string
	}{
		"a bit of a file":        {"volume/data/table", flipBit(100), "its files in volume/data are corrupt"},
		"a file":                 {"volume/data/table", os.Remove, "its files in volume/data are corrupt"},
		"a tree":                 {"volume/data", os.RemoveAll, "some of its files are missing"},
		"a bit of memory":        {"memory/db-0/0.whole", flipBit(42), "its memory is corrupt"},
		"a bit of memory's seed": {"memory/db-0/0.whole", flipBit(9), "its memory is corrupt"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStandbyFixture(t)
			s.renew()
			s.renew()
			r, err := s.Scrub(t.Context(), "", func(api.ScrubProgress) {})
			require.NoError(t, err)
			require.Empty(t, r.Damaged)
			require.Equal(t, 3, r.Checkpoints, "it counts once, in addition to the node's own two")
			require.NoError(t, c.damage(filepath.Join(s.replica, c.path)))
			found := s.damaged()
			require.Len(t, found, 1)
			require.Contains(t, found[0].Reason, c.reason)
			require.Equal(t, api.Damage{Kind: "standby", Name: "redis", Reason: found[0].Reason, Outcome: api.Removed}, found[0])
			require.NoDirExists(t, s.replica)
			require.ErrorIs(t, s.Replicas.Advance(t.Context(), "db-1"), checkpoint.ErrNotFound, "the next one can't continue it")
			require.Empty(t, s.damaged())
		})
	}
}

func TestScrubKeepsIntactStandby(t *testing.T) {
	t.Run("while it is renewed", func(t *testing.T) {
		s := newStandbyFixture(t)
		s.renew()
		names := []string{s.next(), s.next(), s.next()}
		var renewing sync.WaitGroup
		defer renewing.Wait()
		renewing.Go(func() {
			for _, name := range names {
				assert.NoError(t, s.Replicas.Advance(t.Context(), name))
			}
		})
		for range names {
			require.Empty(t, s.damaged())
		}
	})
	t.Run("while it is partly advanced", func(t *testing.T) {
		s := newStandbyFixture(t)
		s.renew()
		name := s.next()
		require.NoError(t, os.Truncate(filepath.Join(s.Checkpoints.Dir(name), storage.FilesDir, "1"), 1))
		require.Error(t, s.Replicas.Advance(t.Context(), name))
		require.NoError(t, os.WriteFile(filepath.Join(s.replica, "volume/data/journal"), []byte("half"), 0o600))
		_, err := s.verifyReplica(t.Context(), s.pod)
		require.NoError(t, err)
	})
	t.Run("after the pod has taken its files", func(t *testing.T) {
		s := newStandbyFixture(t)
		s.renew()
		_, after := agenttest.Placed(t)
		now, _ := after.Pod("redis")
		s.Node.Name, s.State = now.Node, &agenttest.Unchanging{Views: agenttest.Views{Next: []state.View{after}}}
		require.NoError(t, os.RemoveAll(filepath.Join(s.replica, "volume/data")))
		_, err := s.verifyReplica(t.Context(), s.pod)
		require.ErrorIs(t, err, checkpoint.ErrNotFound)
	})
	t.Run("of an older release", func(t *testing.T) {
		s := newStandbyFixture(t)
		s.renew()
		s.older = true
		s.renew()
		require.Empty(t, s.damaged())
	})
}
