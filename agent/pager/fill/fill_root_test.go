//go:build root

package fill

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager/store"
)

func TestAnswersFaults(t *testing.T) {
	v := startVictim(t, "idle", 2000)
	set := newSetting(t, v.base, v.pages, v.pages)
	p := startPager(t, set)
	v.restore(set.work)
	v.end() // touches every page
	g := progress(t, p)
	require.Equal(t, 1, g.Restored)
	require.Equal(t, v.pages/16*15, g.Filled)
	require.Equal(t, v.pages, g.Faults)
	require.NoError(t, p.Begin(t.Context()))
	wait(t, p)
}

func TestForgetsWhatIsNotLazy(t *testing.T) {
	v := startVictim(t, "idle", 2*maxCheck+16)
	set := newSetting(t, v.base, v.pages, v.pages)
	p := startPager(t, set)
	v.restore(set.work)
	require.Eventually(t, func() bool { return progress(t, p).Left == v.pages/16*15 }, within, time.Millisecond)
	require.Zero(t, progress(t, p).Filled)
	require.NoError(t, p.Begin(t.Context()))
	wait(t, p)
	v.end()
}

func TestFillsInWhatNobodyAskedFor(t *testing.T) {
	v := startVictim(t, "idle", 5000)
	set := newSetting(t, v.base, v.pages, v.pages)
	p := startPager(t, set)
	v.restore(set.work)
	require.NoError(t, p.Begin(t.Context()))
	wait(t, p)
	g := progress(t, p)
	require.True(t, g.Done)
	v.end()
	require.NoFileExists(t, set.work+"/"+restoreSocketName)
	require.NoError(t, store.Remove(set.dir))
	_, err := Open(t.Context(), set.dir)
	require.ErrorIs(t, err, ErrNone)
}

// TestFillsInAhead checks that a pod that is restored but not resumed gets only Options.Ahead pages.
func TestFillsInAhead(t *testing.T) {
	const ahead = 1000
	v := startVictim(t, "idle", 5000)
	set := newSetting(t, v.base, v.pages, v.pages)
	p := startPager(t, set, "--ahead", strconv.Itoa(ahead))
	v.restore(set.work)
	require.Eventually(t, func() bool { return progress(t, p).Filled >= ahead }, within, time.Millisecond)
	require.Less(t, progress(t, p).Filled, ahead+maxChunk)
	require.NoError(t, p.Begin(t.Context()))
	wait(t, p)
	v.end()
}
