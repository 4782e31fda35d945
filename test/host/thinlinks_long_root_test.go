//go:build root && long

package host

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/workload"
)

func TestNodesCatchUpOnFiftyLargestObjects(t *testing.T) {
	onThinLinks(t, "late", func(t *testing.T, m thinMesh) {
		const missed = 50
		late, before := []string{"nyc", "sin"}, map[string]float64{}
		for _, site := range late {
			require.NoError(t, m.StopAgent(t.Context(), site))
			_, before[site] = m.carried(t, site)
		}
		for i := range missed {
			m.applyLargest(t, "ams", fmt.Sprint("large-", i))
		}
		m.narrow(t)
		start := time.Now()
		for _, site := range late {
			require.NoError(t, m.StartAgent(t.Context(), site))
		}
		if strings.HasSuffix(t.Name(), "1mbit") { // the others may be done before it shows
			m.awaitOutput(t, "ams", `nyc +NotReady,Behind.*\nsin +NotReady,Behind`, "node", "ls")
			out, _, _ := m.drover(t, "fra", "status")
			assert.Contains(t, out, "node sin is over 10 s behind the Raft log")
			out, warning, _ := m.drover(t, "sin", "status")
			assert.Contains(t, warning, "this node is behind")
			assert.Contains(t, out, "this node has not caught up with the mesh since it started")
			assert.Contains(t, m.metrics(t, "sin"), "\ndrover_raft_behind 1\n")
			assert.Regexp(t, `(?s)\ndrover_raft_behind 0\n.*\ndrover_state_bytes 5\.\d+e\+07\n`, m.metrics(t, "ams"))
			_, refusal, _ := m.drover(t, "ams", "pod", "run", "--node", "sin", "-f", m.file(t, "ams", "redis.yaml", workload.Redis))
			assert.Contains(t, refusal, "it is catching up with the mesh")
			m.refused(t, "its agent is alive", "ams", "node", "rm", "sin")
		}
		m.do(t, "fra", "node", "label", "fra", "commits=go-on")
		want, err := m.clients["fra"].GetStatus(t.Context())
		require.NoError(t, err)
		for _, site := range late {
			require.Eventually(t, func() bool {
				have, err := m.clients[site].GetStatus(t.Context())
				return err == nil && have.AppliedIndex >= want.AppliedIndex
			}, 20*time.Minute, time.Second, "%s catches up", site)
			_, got := m.carried(t, site)
			t.Logf("%s had caught up after %s, and got %.0f bytes", site, time.Since(start), got-before[site])
			assert.Less(t, got-before[site], 1.5*missed*state.MaxObject, "it did not start again")
		}
		m.awaitOutput(t, "ams", `nyc +Ready.*\nsin +Ready`, "node", "ls")
	})
}
