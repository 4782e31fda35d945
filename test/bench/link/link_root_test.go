//go:build root

package link

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRunMeasuresBothTransfers(t *testing.T) {
	t.Parallel()
	o := testOptions(t, lossy)
	o.Compete, o.BlockTCP = "cubic", true
	r, err := Run(t.Context(), o)
	require.NoError(t, err)
	for _, transfer := range []Transfer{r.Drover, r.TCPBBR} {
		require.Positive(t, transfer.Bytes)
		require.Greater(t, transfer.WireBytes, transfer.Bytes)
		require.Positive(t, transfer.CompetitorMbit)
		require.Len(t, transfer.MbitBySecond, 2)
	}
	require.InDelta(t, float64(r.Drover.Bytes)*8/2e6, r.DroverMbit, 0.01)
	require.InDelta(t, float64(r.TCPBBR.Bytes)*8/2e6, r.TCPBBRMbit, 0.01)
	require.GreaterOrEqual(t, min(r.ControlIdleMS, r.ControlP50MS), 10.0, "requests cross the link")
	require.GreaterOrEqual(t, r.ControlP99MS, r.ControlP50MS)
	require.Zero(t, r.TCPLaneBytes)
}

func TestRunEndsWithItsContext(t *testing.T) {
	o := testOptions(t, lossy)
	o.Duration = time.Hour
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := Run(ctx, o)
	require.ErrorIs(t, err, context.Canceled)
}
