package migration

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheP95OfTwentyRunsLeavesOutTheWorst(t *testing.T) {
	var runs []Trial
	require.Zero(t, clientGapP95(runs))
	for gap := 20.0; gap > 0; gap-- {
		runs = append(runs, Trial{ClientGapMS: gap})
	}
	require.InDelta(t, 19, clientGapP95(runs), 0)
	require.InDelta(t, 20, clientGapP95(runs[:19]), 0)
	require.InDelta(t, 10, median(runs).ClientGapMS, 0)
	require.InDelta(t, 19, median(runs[:3]).ClientGapMS, 0)
}
