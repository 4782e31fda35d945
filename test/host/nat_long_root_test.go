//go:build root && long

package host

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
)

// expectedPaths returns what the topology may show for two kinds of sites. Only servers have IPv6 endpoints.
func expectedPaths(a, b lab.Site) []string {
	reachable := func(s lab.Site) bool { return s.NAT == "" || s.NAT == lab.Cloud }
	has := func(kind string) bool { return a.NAT == kind || b.NAT == kind }
	switch server := slices.Contains(lab.SiteNames(2), a.Name) || slices.Contains(lab.SiteNames(2), b.Name); {
	case reachable(a) && reachable(b):
		return []string{""}
	case has(lab.IPv6Only) && (a.NAT == b.NAT || server), a.NAT == b.Name, b.NAT == a.Name:
		return []string{"direct"}
	case has(lab.IPv6Only):
		return []string{"relayed"}
	case reachable(a) || reachable(b):
		return []string{"direct"}
	case has(lab.CGNAT):
		return []string{"relayed"}
	case has(lab.OpenInput): // it depends on whose packet is first
		return []string{"direct", "relayed"}
	}
	return []string{"direct"}
}

func TestPodMovesBetweenEachPairOfNATs(t *testing.T) {
	kinds := []string{lab.Cloud, "", lab.Home, lab.CGNAT, lab.OpenInput, lab.IPv6Only}
	m := behindNAT(t, natPairsName, slices.Concat(kinds, kinds, []string{lab.SiteNames(4)[3]})...)
	sites := m.Sites()
	counter := m.publicRedis(t, "ams", workload.Redis, 1<<20)
	// The walk has each pair of the first six sites, each of them with its twin, two behind one router, and IPv6 alone with IPv4 alone.
	walk := []int{0, 6, 0, 1, 7, 1, 2, 8, 2, 3, 9, 3, 12, 3, 4, 10, 4, 5, 11, 6, 5, 0, 2, 4, 0, 3, 1, 4, 1, 5, 2, 5, 3}
	for i := 1; i < len(walk); i++ {
		from, to := sites[walk[i-1]], sites[walk[i]]
		_, err := m.migrate(t.Context(), t, "ams", "redis", to.Name)
		require.NoError(t, err, "from %s (%s) to %s (%s)", from.Name, from.NAT, to.Name, to.NAT)
		m.requireCounting(t, counter)
		t.Logf("%s (%s) to %s (%s): %v", from.Name, from.NAT, to.Name, to.NAT, m.awaitNodePath(t, from.Name, to.Name, expectedPaths(from, to)...))
	}
	m.requireUnharmed(t, counter)
}
