//go:build root

package fill

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager/store"
)

// Handling a fork needs free space in the store. Here the only space that can be freed is that of pages the pod already has.
func TestMakesRoomForAFork(t *testing.T) {
	const present = punchEvery / 2
	at := t.TempDir()
	require.NoError(t, unix.Mount("tmpfs", at, "tmpfs", 0, "size=4m"))
	t.Cleanup(func() { require.NoError(t, unix.Unmount(at, unix.MNT_DETACH)) })
	v := startVictim(t, "fork", 2*present)
	set := newSettingAt(t, at, v.base, v.pages, present)
	p := startPager(t, set)
	v.restore(set.work)
	require.Equal(t, "ready", v.line())
	require.NoError(t, p.Begin(t.Context()))
	require.Eventually(t, func() bool { return progress(t, p).Filled == present/16*15 }, within, time.Millisecond)
	filler := filepath.Join(at, "filler")
	require.ErrorIs(t, os.WriteFile(filler, make([]byte, 4<<20), 0o600), unix.ENOSPC)
	require.NoError(t, v.cmd.Process.Signal(unix.SIGUSR1))
	require.Equal(t, "forked", v.line())
	progress(t, p) // it hasn't failed

	require.NoError(t, os.Remove(filler))
	s, err := store.Open(set.dir)
	require.NoError(t, err)
	defer s.Close()
	ctx, cancel := context.WithTimeout(t.Context(), within)
	defer cancel()
	served := supply(ctx, t, v, p, s)
	v.end()
	wait(t, p)
	require.NoError(t, <-served)
}
