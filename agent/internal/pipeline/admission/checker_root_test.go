//go:build root

package admission

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
)

func TestCheckWarnsOfAFirewall(t *testing.T) {
	agenttest.OnBareHost(t, func() {
		c := &findings{node: "fra"}
		pod := []netip.Addr{netip.MustParseAddr("fd00:10:88::a58:2"), netip.MustParseAddr("10.88.0.2")}
		c.firewall(pod, false)
		assert.Empty(t, c.offer.Warnings)
		agenttest.Run(t, "nft", "table ip filter { chain FORWARD { type filter hook forward priority 0; policy drop; }; }")
		c.firewall(pod, false)
		if assert.Len(t, c.offer.Warnings, 1) {
			assert.Contains(t, c.offer.Warnings[0], "the firewall of fra (ip filter FORWARD) drops packets forwarded to 10.88.0.2")
		}
		assert.Empty(t, c.offer.Refusals)
	})
}
