package migration

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/migrate/converge"
)

func TestForecastCountsRoundTrips(t *testing.T) {
	f := converge.Outlook{Took: 5 * time.Second, Left: 20 * time.Millisecond}
	nearTotal, nearDowntime := costs{}.durations(f)
	total, early := costs{rtt: 600 * time.Millisecond}.durations(f)
	_, committed := costs{rtt: 600 * time.Millisecond, commit: 600 * time.Millisecond}.durations(f)
	require.Equal(t, 300*time.Millisecond, early-nearDowntime)
	require.Equal(t, 600*time.Millisecond-perPod/2, committed-early, "the commit runs beside the restore")
	require.Equal(t, 9*time.Second, total-nearTotal)
}

func TestForecastCountsProcessesThreadsAndSockets(t *testing.T) {
	_, least := costs{}.durations(converge.Outlook{})
	for want, facts := range map[time.Duration]migrate.Facts{
		330 * time.Millisecond: {Processes: 30}, 78 * time.Millisecond: {Threads: 120}, 252 * time.Millisecond: {Sockets: 900},
	} {
		_, downtime := costs{facts: facts}.durations(converge.Outlook{})
		require.Equal(t, want, downtime-least)
		require.Greater(t, costs{facts: facts}.images(), costs{}.images())
	}
}

func TestTheLastRoundsLeaveOnlyWhatIsWrittenConstantly(t *testing.T) {
	look := converge.Look{Written: 1000, Over: time.Second, Hot: 100, Within: 100 * time.Millisecond, Rate: 1 << 20}
	require.Equal(t, afterTrail, trailed(look))
	look.Hot = 1000
	require.Greater(t, trailed(look), 3*time.Second)
}
