package store

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAStoreOutlivesItsLinks(t *testing.T) {
	s := newStore(t, mib)
	src := feed(t, s)
	sum := newTotal().page(web, 0x1000, page('a')).Sum
	require.NoError(t, src.Pages(run(web, 0x1000, 1), 1, page('a')))
	require.NoError(t, src.Sum(sum))
	require.NoError(t, src.end())
	dir := filepath.Join(t.TempDir(), "link")
	require.Error(t, Link(dir, s.dir), "it is not sealed")
	require.NoError(t, s.Seal(sum))
	for range 2 {
		require.NoError(t, Link(dir, s.dir))
		o := open(t, dir)
		slot, ok := o.View(web).Lookup(0x1000)
		require.True(t, ok)
		require.Equal(t, page('a'), read(t, o, slot))
		require.NoError(t, os.RemoveAll(dir))
	}
}
