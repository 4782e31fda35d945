package store

import (
	"errors"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/test/fixture"
)

func TestFormatOfSealedStore(t *testing.T) {
	fixture.Format(t, "page-store", func(dir string) error {
		o := sparse(t)
		require.NoError(t, o.WipeOnFork([]pager.Run{run(web, 0x3000, 1)}))
		require.NoError(t, o.View(web).Move(0x3000, 0x9000, 1, 1))
		_, err := o.View(web).Fork()
		return errors.Join(err, os.CopyFS(dir, os.DirFS(o.dir)))
	}, func(t *testing.T, dir string) {
		o := open(t, dir)
		for addr, want := range map[uint64]byte{0x1000: 'a', 0x9000: 'b'} {
			slot, owed := o.View(web).Lookup(addr)
			require.True(t, owed)
			require.True(t, o.Present(slot))
			require.Equal(t, page(want), read(t, o, slot))
		}
		_, err := o.View(web).Fork()
		require.NoError(t, err)
		require.Len(t, o.Forked(), 2)
		for _, child := range o.Forked() {
			require.Equal(t, 1, child.Left(), "the other page is wiped on fork")
		}
	})
}
