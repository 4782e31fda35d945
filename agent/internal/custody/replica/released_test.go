package replica

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager/batch"
	"github.com/drover-mesh/drover/agent/pager/store"
	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/test/fixture"
	"github.com/drover-mesh/drover/volumes"
)

func TestReleasedStandbyOpens(t *testing.T) {
	fixture.Each(t, "mesh", func(t *testing.T, dir string) {
		rs := &Store{Node: &node.Node{StateDir: filepath.Join(dir, "ams/var/lib/drover")}}
		uid := filepath.Base(fixture.Find(t, rs.root(), "*"))
		pos, err := rs.position(uid)
		require.NoError(t, err)
		checkpoints, err := checkpoint.Open(rs.Node.StatePath(node.CheckpointsDir))
		require.NoError(t, err)
		require.NoError(t, checkpoints.Verify(t.Context(), pos.Standby))
		c, err := checkpoints.Get(pos.Standby)
		require.NoError(t, err)
		fixture.AssertEncodesTo(t, filepath.Join(checkpoints.Dir(c.Name), "checkpoint.json"), c)
		fixture.Decode[migrate.Facts](t, c.Needs)
		require.Equal(t, pos.Trees, fixture.Decode[map[string]volumes.Fingerprint](t, c.Trees))

		pages := filepath.Join(t.TempDir(), "store")
		s, err := store.Create(pages, 16<<20)
		require.NoError(t, err)
		defer s.Close()
		require.NoError(t, rs.LoadMemory(t.Context(), uid, pos.Standby, s))
		sum := fixture.Decode[migrate.Sum](t, c.Pages)
		require.NoError(t, s.Seal(batch.Sum{Entries: sum.Entries, Hi: sum.Digest[0], Lo: sum.Digest[1]}))
		require.True(t, bytes.Contains(fixture.Read(t, pages, "pages"), []byte("the answer is 42")), "the pod's memory is missing")
	})
}

func TestFormatOfPosition(t *testing.T) {
	in := func(dir string) *Store { return &Store{Node: &node.Node{StateDir: dir}} }
	fixture.Record(t, "standby-position", func(dir string, pos position) error {
		return errors.Join(os.MkdirAll(filepath.Join(in(dir).root(), "u1"), 0o700), in(dir).savePosition("u1", pos))
	}, func(dir string) (position, error) { return in(dir).position("u1") })
}

func TestFormatOfLayout(t *testing.T) {
	fixture.Record(t, "standby-inodes",
		func(dir string, l *inodes.Layout) error { return saveLayout(t.Context(), dir+"/data", *l) },
		func(dir string) (*inodes.Layout, error) { return readLayout(dir + "/data") })
}
