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

// A user's checkpoint does the same to a pod without a standby.
func TestADryRunWaitsForACheckpoint(t *testing.T) {
	m := begin(t)
	_, counter := m.redis(t, "fra", 1<<20)
	fra := m.clients["fra"]
	var result api.Preflight
	var failure error
	answered := make(chan struct{})
	met := m.meet(t, "fra", "checkpoint.dumped", func() {
		go func() {
			defer close(answered)
			result, failure = fra.Preflight(t.Context(), "redis", "ams", api.MoveOptions{})
		}()
		select { // a dry run that does not wait answers while the pod is frozen
		case <-answered:
		case <-time.After(3 * time.Second):
		}
	})
	_, err := fra.CreateCheckpoint(t.Context(), "redis", "beside")
	require.True(t, met(), "%v", err)
	<-answered
	require.NoError(t, err)
	require.NoError(t, fra.RemoveCheckpoint(t.Context(), "beside"))
	require.NoError(t, failure)
	require.Empty(t, result.Refusals)
	m.requireUnharmed(t, counter)
}
