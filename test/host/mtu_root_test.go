//go:build root

package host

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/wan"
)

// The links narrow while the agents are connected. At 1280 bytes a pod still moves. Below that, the agents say what is wrong.
func TestNarrowLinks(t *testing.T) {
	m := begin(t)
	narrow := func(a, b string, mtu int) { require.NoError(t, m.WAN().Set(t.Context(), a, b, wan.Change{MTU: &mtu})) }
	_, counter := m.redis(t, "ams", 1<<20)
	narrow("ams", "fra", 1280)
	narrow("fra", "nyc", 1280)
	narrow("ams", "nyc", 1280)
	_, err := m.migrate(t.Context(), t, "nyc", "redis", "fra")
	require.NoError(t, err)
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
