package link

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestValidate(t *testing.T) {
	require.NoError(t, Options{Duration: time.Second, Compete: "bbr"}.Validate())
	for _, d := range []time.Duration{0, -time.Second, 1500 * time.Millisecond, 2 * time.Hour} {
		require.ErrorContains(t, Options{Duration: d}.Validate(), "want whole seconds")
	}
	require.ErrorContains(t, Options{Duration: time.Second, Compete: "udp"}.Validate(), "want bbr or cubic")
}

func TestPercentileTakesTheNearestRank(t *testing.T) {
	var sorted []time.Duration
	for i := range 150 {
		sorted = append(sorted, time.Duration(i+1)*time.Millisecond)
	}
	require.InDelta(t, 75, percentile(sorted, 50), 0)
	require.InDelta(t, 149, percentile(sorted, 99), 0)
	require.InDelta(t, 1, percentile(sorted[:1], 99), 0)
}
