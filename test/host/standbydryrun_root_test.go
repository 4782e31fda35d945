//go:build root

package host

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

// Each update of a standby freezes the pod and traces its processes. A dry run must not report that as an obstacle.
func TestADryRunWaitsForAStandbysUpdate(t *testing.T) {
	m := begin(t)
	_, counter := m.redis(t, "fra", 1<<20)
	m.do(t, "fra", "pod", "replicate", "redis", "--to", "nyc", "--every", "1s")
	updates := map[time.Time]bool{}
	for deadline := time.Now().Add(patience); len(updates) < 10; {
		require.True(t, time.Now().Before(deadline), "the dry runs hold up the standby")
		result, err := m.clients["fra"].Preflight(t.Context(), "redis", "ams", api.MoveOptions{})
		require.NoError(t, err)
		require.Empty(t, result.Refusals)
		p, err := m.clients["fra"].GetPod(t.Context(), "redis")
		require.NoError(t, err)
		updates[p.Standby.Taken] = true
	}
	m.requireUnharmed(t, counter)
}
