package store

import (
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
)

// sparse is a sealed store of two pages with a page of zeros between them.
func sparse(t *testing.T) *Sealed {
	s := newStore(t, mib)
	src := feed(t, s)
	require.NoError(t, src.Pages(run(web, 0x1000, 1), 1, page('a')))
	require.NoError(t, src.Zeros(run(web, 0x2000, 1)))
	require.NoError(t, src.Pages(run(web, 0x3000, 1), 2, page('b')))
	require.NoError(t, src.end())
	return sealed(t, s, s.sum)
}

func TestZerosAreKnownAndNotOwed(t *testing.T) {
	o := sparse(t)
	require.Equal(t, 3, o.Entries())
	for _, c := range []struct {
		of      pager.Run
		missing uint64
		ok      bool
	}{
		{run(web, 0x1000, 3), 0, true},
		{run(web, 0x2000, 1), 0, true},
		{run(web, 0x1000, 4), 0x4000, false},
		{run(web, 0, 2), 0, false},
		{run(db, 0x1000, 1), 0x1000, false},
		{run(db, 0x1000, 0), 0x1000, true},
	} {
		missing, ok := o.Covers(c.of)
		require.Equal(t, c.ok, ok, c.of)
		if !ok {
			require.Equal(t, c.missing, missing, c.of)
		}
	}
	require.True(t, o.Touches(run(web, 0, 2)))
	require.True(t, o.Touches(run(web, 0x3000, 2)))
	require.False(t, o.Touches(run(web, 0, 1)))
	require.False(t, o.Touches(run(web, 0x4000, 1)))
	require.False(t, o.Touches(run(db, 0x1000, 1)))
	v := o.View(web)
	_, ok := v.Lookup(0x2000)
	require.False(t, ok)
	require.Equal(t, 2, v.Left())
	piece, ok := v.Next(0, 64)
	require.True(t, ok)
	require.Equal(t, Piece{Start: 0x1000, Slot: 1, Pages: 1}, piece)
}

func TestStoreThatIsLentAgainOwesAll(t *testing.T) {
	o := sparse(t)
	require.NoError(t, Lend(o.dir))
	v := o.View(web)
	require.NoError(t, v.Move(0x1000, 0x9000, 1, 1))
	_, err := v.Fork()
	require.NoError(t, err)
	v.Drop(0x3000, 1)
	require.NoError(t, os.WriteFile(filepath.Join(o.dir, "another's"), nil, 0o600))
	require.NoError(t, o.Close())

	// One attempt ends halfway, as if it were killed.
	obstacle := filepath.Join(o.dir, "obstacle")
	require.NoError(t, os.MkdirAll(filepath.Join(obstacle, "below"), 0o700))
	require.ErrorIs(t, Lend(o.dir), unix.ENOTEMPTY)
	require.NoError(t, os.RemoveAll(obstacle))

	require.NoError(t, Lend(o.dir))
	o = open(t, o.dir)
	require.Empty(t, o.Forked())
	require.NoFileExists(t, filepath.Join(o.dir, "another's"))
	v = o.View(web)
	require.Equal(t, 2, v.Left())
	for addr, want := range map[uint64]bool{0x1000: true, 0x2000: false, 0x3000: true, 0x9000: false} {
		_, ok := v.Lookup(addr)
		require.Equal(t, want, ok, "page %#x", addr)
	}
	require.ErrorIs(t, Lend(filepath.Join(o.dir, "none")), os.ErrNotExist)
}

// A concurrent reader sees the same states that an interrupted Lend would leave.
func TestStoreThatIsBeingLentHasNotOutlivedItsHost(t *testing.T) {
	o := sparse(t)
	require.NoError(t, o.Close())
	var lending errgroup.Group
	var over atomic.Bool
	lending.Go(func() error {
		defer over.Store(true)
		for range 300 {
			if err := Lend(o.dir); err != nil {
				return err
			}
		}
		return nil
	})
	outlived := false
	for !over.Load() && !outlived {
		outlived = OutlivedHost(o.dir)
	}
	require.NoError(t, lending.Wait())
	require.False(t, outlived)

	require.NoError(t, os.WriteFile(filepath.Join(o.dir, bootFile), []byte("an earlier one"), 0o600))
	require.True(t, OutlivedHost(o.dir))
}
