//go:build root

package store

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// small returns a directory on a tmpfs of the given size.
func small(t *testing.T, bytes string) string {
	dir := t.TempDir()
	require.NoError(t, unix.Mount("tmpfs", dir, "tmpfs", 0, "size="+bytes), "this test needs root: sudo go test -tags root")
	t.Cleanup(func() { require.NoError(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	return dir
}

// TestFileSystemThatIsFull runs out of space in each of a store's operations. The result must be an error, never a signal.
func TestFileSystemThatIsFull(t *testing.T) {
	dir := small(t, "1m")
	s, err := Create(filepath.Join(dir, "store"), 64*mib)
	require.NoError(t, err)
	stream := wire(t, func(e *batch.Encoder) error { return e.Pages(run(web, 0, 300), 1, bytes.Repeat(page('a'), 300)) })
	err = s.Receive(context.Background(), bytes.NewReader(stream))
	var full *FullError
	require.ErrorAs(t, err, &full)
	require.ErrorIs(t, err, unix.ENOSPC)
	require.Contains(t, full.Cure(), "pageStore.dir")
	require.NoError(t, s.Close())
	require.NoError(t, Remove(s.dir))

	// The contents fit, but the files of the seal don't. With fewer pages those fit too, and later operations fail.
	sealed := 0
	for pages := 256; pages > 200; pages-- {
		s, err := Create(filepath.Join(dir, "store"), 64*mib)
		require.NoError(t, err)
		stream := wire(t, func(e *batch.Encoder) error {
			return errors.Join(e.Pages(run(web, 0, pages), 1, bytes.Repeat(page('a'), pages)), e.Absent(run(db, 0, 9000), 1000))
		})
		if err = s.Receive(context.Background(), bytes.NewReader(stream)); err == nil {
			err = s.Seal(s.sum)
		}
		if err != nil {
			require.ErrorIs(t, err, unix.ENOSPC)
			require.ErrorAs(t, err, &full)
			_, err = Open(s.dir)
			require.ErrorIs(t, err, unix.ENOENT)
		} else {
			sealed++
			useAll(t, s.dir)
		}
		require.NoError(t, s.Close())
		require.NoError(t, Remove(s.dir))
	}
	require.Positive(t, sealed)
	require.Less(t, sealed, 50)
}

// useAll does what a pager and an agent do to a store until the file system is full.
func useAll(t *testing.T, dir string) {
	o, err := Open(dir)
	require.NoError(t, err)
	defer o.Close()
	v := o.View(web)
	for range 100 {
		if _, err = v.Fork(); err != nil {
			break
		}
	}
	require.ErrorIs(t, err, unix.ENOSPC)
	require.ErrorIs(t, v.Move(0, 1<<30, 1, 1), unix.ENOSPC)
	left := v.Left()
	slot, ok := v.Lookup(0)
	require.True(t, ok)
	require.Equal(t, page('a'), read(t, o, slot))
	require.Equal(t, left, v.Left())
	content := make([]byte, pager.PageSize)
	rand.NewChaCha8([32]byte{}).Read(content)
	require.ErrorIs(t, o.Put(db, 0, content), unix.ENOSPC)
	require.Equal(t, 9000, o.Absent())
	v.Drop(0, 256)
	require.NoError(t, o.Punch())
}
