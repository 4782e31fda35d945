//go:build root

package fill

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager/store"
)

// successor waits until a new pager is running with its own watchdog.
func successor(t *testing.T, p *Pager, than Progress) Progress {
	t.Helper()
	g := successorOf(t, p, than)
	require.Empty(t, g.Failed)
	return g
}

// successorOf is like successor, but the new pager may have failed.
func successorOf(t *testing.T, p *Pager, than Progress) Progress {
	t.Helper()
	for deadline := time.Now().Add(within); ; nap(time.Millisecond) {
		g, err := p.Progress(t.Context())
		require.NoError(t, err)
		if g.Done || g.Pid != than.Pid || g.Keeper != than.Keeper {
			return g
		}
		require.True(t, time.Now().Before(deadline), "there is no other pager")
	}
}

// works waits until the pager has served more faults. A pager gives up if it is repeatedly killed without progress.
func works(t *testing.T, p *Pager, since Progress) Progress {
	t.Helper()
	for deadline := time.Now().Add(within); ; nap(time.Millisecond) {
		g := progress(t, p)
		if g.Done || g.Faults != since.Faults {
			return g
		}
		require.True(t, time.Now().Before(deadline), "it does nothing")
	}
}

func TestFollowsWhatThePodDoes(t *testing.T) {
	v := startVictim(t, "churn", 8192)
	set := newSetting(t, v.base, v.pages, v.pages)
	p := startPager(t, set)
	v.restore(set.work)
	nap(300 * time.Millisecond)
	require.NoError(t, p.Begin(t.Context()))
	wait(t, p)
	t.Log(v.end())
	noViews(t, set.dir)
}

// noViews checks that nothing of forked processes is left in the store.
func noViews(t *testing.T, dir string) {
	t.Helper()
	s, err := store.Open(dir)
	require.NoError(t, err)
	defer s.Close()
	require.Empty(t, s.Forked())
	for _, space := range s.Spaces() {
		require.Zero(t, s.View(space).Left())
	}
}

// TestOutlivesItsKillings kills the pager or the watchdog at random times, including during a takeover.
func TestOutlivesItsKillings(t *testing.T) {
	v := startVictim(t, "churn", 16384)
	set := newSetting(t, v.base, v.pages, v.pages)
	p := startPager(t, set)
	v.restore(set.work)
	const kills = 30
	var g Progress
	for n := range kills {
		if n == kills*3/4 {
			require.NoError(t, p.Begin(t.Context()))
		}
		if n%3 == 0 {
			g = works(t, p, g)
		}
		if g.Done {
			break
		}
		nap(moment(10 * time.Millisecond))
		pid := g.Pid
		if rand.IntN(4) == 0 {
			pid = g.Keeper
		}
		_ = unix.Kill(pid, unix.SIGKILL) // it may have completed
		g = successor(t, p, g)
	}
	t.Logf("%+v", g)
	require.NoError(t, p.Begin(t.Context()))
	wait(t, p)
	t.Log(v.end())
	noViews(t, set.dir)
}

// TestMovesThatFollowEachOther has two threads remap memory while the pager lags behind.
func TestMovesThatFollowEachOther(t *testing.T) {
	v := startVictim(t, "chase", 4*block)
	set := newSetting(t, v.base, v.pages, v.pages)
	p := startPager(t, set)
	v.restore(set.work)
	require.Equal(t, "ready", v.line())
	pid := progress(t, p).Pid
	require.NoError(t, unix.Kill(pid, unix.SIGSTOP))
	require.NoError(t, v.cmd.Process.Signal(unix.SIGUSR1))
	require.Equal(t, "moves", v.line())
	require.NoError(t, unix.Kill(pid, unix.SIGCONT))
	v.end()
	require.NoError(t, p.Begin(t.Context()))
	wait(t, p)
}
