//go:build root

package paging

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/disk"
)

func TestMountTmpfs(t *testing.T) {
	run := t.TempDir()
	pages, elsewhere := filepath.Join(run, "pages"), filepath.Join(run, "a", "b")
	ready := func() {
		require.NoError(t, os.MkdirAll(pages, 0o700))
		require.NoError(t, os.MkdirAll(elsewhere, 0o700))
	}
	ready()
	before, err := disk.Free(pages)
	require.NoError(t, err)
	require.NoError(t, MountTmpfs(run, pages))
	free, err := disk.Free(pages)
	require.NoError(t, err)
	require.InDelta(t, before, free, 1<<30, "nothing is mounted over a disk")

	const small = 16 << 20
	require.NoError(t, unix.Mount("run", run, "tmpfs", 0, "size=16m"))
	t.Cleanup(func() { require.NoError(t, unix.Unmount(run, unix.MNT_DETACH)) })
	ready()
	store := filepath.Join(pages, "store")
	require.NoError(t, os.Mkdir(store, 0o700))
	for _, dir := range []string{pages, elsewhere} { // one is in use, and the other is not the default
		require.NoError(t, MountTmpfs(run, dir))
		free, err := disk.Free(dir)
		require.NoError(t, err)
		require.LessOrEqual(t, free, int64(small))
	}
	require.NoError(t, os.Remove(store))
	for range 2 {
		require.NoError(t, MountTmpfs(run, pages))
		free, err := disk.Free(pages)
		require.NoError(t, err)
		require.Greater(t, free, int64(small))
	}
	require.NoError(t, unix.Unmount(pages, 0), "the tmpfs was mounted")
}
