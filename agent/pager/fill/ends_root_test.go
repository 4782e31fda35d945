//go:build root

package fill

import (
	"encoding/binary"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/test/isolation"
)

// TestSaysThatMemoryIsLost kills the pager and the watchdog together. Missing pages then read as zeros, which must be reported.
func TestSaysThatMemoryIsLost(t *testing.T) {
	v := startVictim(t, "idle", 1000)
	set := newSetting(t, v.base, v.pages, v.pages)
	p := startPager(t, set)
	v.restore(set.work)
	g := progress(t, p)
	waited := make(chan error, 1)
	go func() { waited <- p.Wait(t.Context()) }()
	_ = unix.Kill(g.Keeper, unix.SIGSTOP) // so that it can't do anything before it is killed
	_ = unix.Kill(g.Pid, unix.SIGKILL)
	_ = unix.Kill(g.Keeper, unix.SIGKILL)
	require.ErrorIs(t, <-waited, ErrLost)
	_, err := Open(t.Context(), set.dir)
	require.ErrorIs(t, err, ErrLost)
	_, err = io.WriteString(v.in, "")
	require.NoError(t, err)
	require.NoError(t, v.in.Close())
	require.Error(t, v.cmd.Wait(), "the test can't tell zeros from what should be there")
}

// TestKeeperIsReplaced kills several watchdogs in turn.
func TestKeeperIsReplaced(t *testing.T) {
	v := startVictim(t, "idle", 1000)
	set := newSetting(t, v.base, v.pages, v.pages)
	p := startPager(t, set)
	v.restore(set.work)
	first := progress(t, p)
	for range 20 {
		before := progress(t, p)
		require.NoError(t, unix.Kill(before.Keeper, unix.SIGKILL))
		after := successor(t, p, before)
		require.Equal(t, first.Pid, after.Pid)
	}
	require.NoError(t, unix.Kill(first.Pid, unix.SIGKILL))
	require.Equal(t, 2, successor(t, p, first).Starts)
	require.NoError(t, p.Begin(t.Context()))
	wait(t, p)
	v.end()
}

// TestGivesUpWhatAlwaysKillsIt kills pagers before they make progress. The descriptors stay open and the failure is reported.
func TestGivesUpWhatAlwaysKillsIt(t *testing.T) {
	v := startVictim(t, "idle", 100)
	set := newSetting(t, v.base, v.pages, v.pages)
	p := startPager(t, set)
	v.restore(set.work)
	g := progress(t, p)
	killed := 0
	for ; g.Failed == ""; killed++ { // on a busy machine a pager may live for a second, which resets the count
		require.Less(t, killed, 100*tooQuick)
		require.NoError(t, unix.Kill(g.Pid, unix.SIGKILL))
		g = successorOf(t, p, g)
	}
	require.GreaterOrEqual(t, killed, tooQuick)
	require.NoError(t, p.Begin(t.Context()))
	require.ErrorIs(t, p.Wait(t.Context()), ErrLost)
	found, err := Open(t.Context(), p.dir)
	require.ErrorIs(t, err, ErrLost, "so the agent ends the pod")
	require.NotNil(t, found, "and this pager")
	// A thread that needs a page blocks instead of reading zeros.
	require.NoError(t, v.in.Close())
	ended := make(chan error, 1)
	go func() { ended <- v.cmd.Wait() }()
	select {
	case err := <-ended:
		t.Fatal("it went on without its memory:", err)
	case <-time.After(100 * time.Millisecond):
	}
	require.NoError(t, v.cmd.Process.Kill())
	<-ended
}

// TestProcessesThatEnd checks that the pager notices a killed process.
func TestProcessesThatEnd(t *testing.T) {
	v := startVictim(t, "idle", 5000)
	set := newSetting(t, v.base, v.pages, v.pages)
	p := startPager(t, set)
	v.restore(set.work)
	require.NoError(t, v.cmd.Process.Kill())
	require.Error(t, v.cmd.Wait())
	require.NoError(t, p.Begin(t.Context()))
	wait(t, p)
	noViews(t, set.dir)
}

// TestHearsOfCRIUInPieces covers CRIU's protocol: split messages, zombies, several connections and a container without
// processes.
func TestHearsOfCRIUInPieces(t *testing.T) {
	v := startVictim(t, "idle", 1000)
	set := newSetting(t, v.base, v.pages, v.pages)
	other := filepath.Join(filepath.Dir(set.work), "other")
	require.NoError(t, os.Mkdir(other, 0o700))
	self, err := os.Executable()
	require.NoError(t, err)
	p, err := Start(t.Context(), set.dir, []Container{{"other", other}, {victimSpace.Container, set.work}}, "/usr/bin/env", isolation.Environ("pager"), self)
	require.NoError(t, err)
	info, err := os.Stat(filepath.Join(other, restoreSocketName))
	require.NoError(t, err)
	require.Equal(t, os.ModeSocket|0o600, info.Mode())
	v.restore(set.work)
	require.NoError(t, p.Begin(t.Context()))
	conn, err := net.Dial("unix", filepath.Join(other, restoreSocketName))
	require.NoError(t, err)
	require.NoError(t, conn.Close()) // a connection that sends nothing
	conn, err = net.Dial("unix", filepath.Join(other, restoreSocketName))
	require.NoError(t, err)
	zombie := int32(-7)
	for _, b := range binary.NativeEndian.AppendUint32(nil, uint32(zombie)) {
		_, err = conn.Write([]byte{b})
		require.NoError(t, err)
		g := progress(t, p)
		require.Equal(t, 1, g.Restored)
		if g.Starts < 3 {
			require.NoError(t, unix.Kill(g.Pid, unix.SIGKILL))
			successor(t, p, g)
		}
	}
	_, err = conn.Write(binary.NativeEndian.AppendUint32(nil, finished))
	require.NoError(t, err)
	require.NoError(t, conn.Close())
	wait(t, p)
	v.end()
}

// TestSaysWhyItCantStart checks the error that the agent gets when a pager can't start.
func TestSaysWhyItCantStart(t *testing.T) {
	self, err := os.Executable()
	require.NoError(t, err)
	of := []Container{{Name: "pod", Work: t.TempDir()}}
	_, err = Start(t.Context(), t.TempDir(), of, "/usr/bin/env", isolation.Environ("pager"), self)
	require.ErrorContains(t, err, "opening the page store")
	_, err = Start(t.Context(), t.TempDir(), of, "/nonexistent")
	require.ErrorIs(t, err, os.ErrNotExist)
}
