package daemon

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestGCHeadroomFollowsTheScannedHeap(t *testing.T) {
	const MiB = 1 << 20
	require.Equal(t, 100, gcPercent(0, 0), "before the first collection")
	require.Equal(t, 80, gcPercent(5*MiB, 3*MiB), "an idle agent")
	require.Equal(t, 6, gcPercent(64*MiB, 4*MiB), "one that moves 4 GiB")
	require.Equal(t, 40, gcPercent(100*MiB, 80*MiB), "one of a large mesh")
}

func TestGCIsRetunedAsTheHeapGrows(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	defer cancel()
	tuneGC(ctx, 100)
	table := make([]byte, 256<<20)
	require.Eventually(t, func() bool {
		runtime.GC()
		percent := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		metrics.Read(percent)
		return percent[0].Value.Uint64() < 10
	}, time.Minute, time.Millisecond)
	runtime.KeepAlive(table)
}
