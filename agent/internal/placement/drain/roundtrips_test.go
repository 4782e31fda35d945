package drain

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

func TestADrainIgnoresTheDelayOfItsOwnMoves(t *testing.T) {
	trips := shortestTrips{}
	require.Nil(t, trips.correct(state.Measurements{}).RTT, "latency bounds would be checked")
	for _, step := range []struct{ measured, want time.Duration }{{0, 0}, {52, 52}, {90, 52}, {0, 52}, {50, 50}} {
		m := trips.correct(state.Measurements{RTT: func(string, string) (time.Duration, bool) { return step.measured, step.measured > 0 }})
		rtt, known := m.RTT("ams", "fra")
		require.Equal(t, step.want, rtt)
		require.Equal(t, step.want > 0, known)
	}
}
