package migration

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/migrate/converge"
)

func TestForecastCountsRoundTrips(t *testing.T) {
	f := converge.Outlook{Took: 5 * time.Second, Left: 20 * time.Millisecond}
	nearTotal, nearDowntime := durations(f, 0)
	total, downtime := durations(f, 600*time.Millisecond)
	require.Equal(t, 900*time.Millisecond, downtime-nearDowntime)
	require.Equal(t, 9*time.Second, total-nearTotal)
}
