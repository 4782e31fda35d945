//go:build root

package fill

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager"
)

func TestHundredsOfThreadsAtOnce(t *testing.T) {
	v := startVictim(t, "crowd", 1024)
	set := newSetting(t, v.base, v.pages, v.pages)
	p := startPager(t, set)
	v.restore(set.work)
	require.NoError(t, p.Begin(t.Context()))
	wait(t, p)
	v.end()
}

func TestHugePages(t *testing.T) {
	v := startVictim(t, "huge", 16<<20/pager.PageSize)
	set := newSetting(t, v.base, v.pages, v.pages)
	p := startPager(t, set)
	v.restore(set.work)
	require.NoError(t, p.Begin(t.Context()))
	wait(t, p)
	v.end()
}

// TestFaultsAndRate measures the fault latency during background filling, and the filling rate.
func TestFaultsAndRate(t *testing.T) {
	const pages = 1 << 30 / pager.PageSize
	for _, kind := range []string{"touch", "burst"} {
		t.Run(kind, func(t *testing.T) {
			v := startVictim(t, kind, pages)
			set := newSetting(t, v.base, pages, pages)
			p := startPager(t, set)
			v.restore(set.work)
			start := time.Now()
			require.NoError(t, p.Begin(t.Context()))
			wait(t, p)
			rate := float64(pages*pager.PageSize>>20) / time.Since(start).Seconds()
			t.Logf("%.0f MB/s; %s", rate, strings.Join(v.end(), "; "))
		})
	}
}
