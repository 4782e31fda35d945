//go:build root && long

package host

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/test/internal/testlab"
)

func TestIdleTrafficDoesNotGrowWithTheMesh(t *testing.T) {
	var small, large struct{ Plain, Follower, Leader map[string]float64 }
	var both errgroup.Group
	for sites, into := range map[int]any{4: &small, 12: &large} {
		both.Go(func() error {
			n := fmt.Sprint(sites)
			bench := exec.CommandContext(t.Context(), executable, "bench", "idle", "--name", testlab.Name("idle"+n), "--sites", n, "--pods", n, "--output", "json")
			bench.Stderr = t.Output()
			out, err := bench.Output()
			if err != nil {
				return err
			}
			return json.Unmarshal(out, into)
		})
	}
	require.NoError(t, both.Wait())
	t.Logf("4 nodes: %v\n12 nodes: %v", small, large)
	const bytes = "wan_bytes_per_second"
	for _, role := range []map[string]float64{large.Plain, large.Follower, large.Leader} {
		for _, field := range []string{"cpu_pct", "rss_bytes", bytes} {
			assert.Positive(t, role[field], field)
		}
	}
	assert.Less(t, large.Plain[bytes], 1.3*small.Plain[bytes])
	assert.Less(t, large.Plain[bytes], 1000.0)
	assert.Less(t, large.Plain["cpu_pct"], 1.5*small.Plain["cpu_pct"], "CPU time, in the same minutes")
	assert.Less(t, large.Follower[bytes], 1.3*small.Follower[bytes])
	assert.Less(t, large.Leader[bytes], 3*small.Leader[bytes])
}
