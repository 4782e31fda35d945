package control

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

func TestStatusNamesTheWrongClock(t *testing.T) {
	var fine, own, other api.Status
	checkClocks(&fine, nil)
	checkClocks(&fine, map[string]time.Duration{"fra": -3 * time.Second})
	require.Zero(t, fine)
	checkClocks(&own, map[string]time.Duration{"fra": -3 * time.Hour, "nyc": -3 * time.Hour, "sin": 0})
	require.Equal(t, "the clock of this node is 3h0m behind that of fra, and differs from those of 2 of 3 other nodes", own.ClockProblem)
	require.Len(t, own.Problems, 1)
	checkClocks(&other, map[string]time.Duration{"fra": time.Second - 70*24*time.Hour, "nyc": 0})
	require.Equal(t, api.Status{Problems: []string{"the clock of node fra is 70 days ahead of that of this node: set it with timedatectl"}}, other)
}

func TestStatusComparesTheClockWithTheCertificate(t *testing.T) {
	for now, problems := range map[int64]int{0: 1, 1500: 0, 3000: 1} {
		var s api.Status
		checkCertificate(&s, time.Unix(now, 0), time.Unix(1000, 0), time.Unix(2000, 0))
		require.Len(t, s.Problems, problems, now)
	}
}
