package standby

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

func TestAStandbyFromAClockThatHasJumpedAheadIsRefused(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	last := state.Standby{Checkpoint: "s", Taken: now, Every: time.Minute}
	require.ErrorContains(t, checkDate(now.Add(day), last, now), "check the clocks")
	require.NoError(t, checkDate(now.Add(day), last, now.Add(day)), "after a long pause")
	require.NoError(t, checkDate(now.Add(time.Minute), last, now.Add(-day)), "this node's clock is behind")
}
