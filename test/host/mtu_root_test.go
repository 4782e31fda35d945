//go:build root

package host

import (
	"context"
	"fmt"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/wan"
	"github.com/drover-mesh/drover/test/workload"
)

// The links narrow while the agents are connected. At 1280 bytes a pod still moves. Below that, the agents say what is wrong.
func TestNarrowLinks(t *testing.T) {
	m := begin(t)
	narrow := func(a, b string, mtu int) { require.NoError(t, m.WAN().Set(t.Context(), a, b, wan.Change{MTU: &mtu})) }
	_, counter := m.redis(t, "ams", 1<<20)
	narrow("ams", "fra", 1280)
	narrow("fra", "nyc", 1280)
	narrow("ams", "nyc", 1280)
	report, err := m.migrate(t.Context(), t, "nyc", "redis", "fra")
	require.NoError(t, err)
	require.Contains(t, string(report.Warnings), "packets of 1450 bytes do not pass between ams and fra")
	m.requireCounting(t, counter)

	narrow("ams", "nyc", 1100)
	eventually(t, "node ls shows that only gossip works", func() error {
		if out, _, _ := m.drover(t, "ams", "node", "ls"); !regexp.MustCompile(`nyc +Unreachable`).MatchString(out) {
			return fmt.Errorf("it shows:\n%s", out)
		}
		return nil
	})
	out, _, _ := m.drover(t, "ams", "status")
	require.Regexp(t, `Problem: node nyc answers gossip, but not at .*MTU`, out)
}

// Neither end may take the other's smaller MTU for a fault of the path.
func TestNodesWithDifferentMTUsPassTheProbe(t *testing.T) {
	m := begin(t)
	setMTU := func(mtu int) {
		require.NoError(t, m.WAN().Set(context.Background(), "ams", "fra", wan.Change{MTU: &mtu}))
		m.inSite(t, "fra", fmt.Sprintf(`ip link set wan0 mtu %d
for _ in $(seq 600); do ip link show drover-vx | grep -q 'mtu %d ' && exit; sleep 0.1; done; exit 1`, mtu, mtu-50))
	}
	t.Cleanup(func() { setMTU(1500) })
	setMTU(1420)
	m.run(t, "ams", workload.Redis)
	for _, to := range []string{"fra", "ams"} {
		report, err := m.migrate(t.Context(), t, "ams", "redis", to)
		require.NoError(t, err)
		require.NotContains(t, string(report.Warnings), "do not pass")
	}
}
