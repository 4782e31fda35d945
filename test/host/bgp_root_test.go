//go:build root

package host

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/bird"
	"github.com/drover-mesh/drover/test/lab"
)

// The client has no static route. It finds the pod's IPv4 address by BGP, and its IPv6 address by neighbor discovery.
func TestOutsideClientFollowsAPod(t *testing.T) {
	m := twoSites(t, lab.Options{Name: bgpName, BGP: true})
	m.inSite(t, lab.ClientSite, "ip route del "+m.PodCIDR().String()+" && ip route replace "+podCIDR6.String()+" dev wan0")
	require.Contains(t, m.inSite(t, "ams", executable+" status"), "the BGP session with 10.77.250.1 is down")
	router, err := m.StartBIRD(t.Context(), false)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, router.Close()) })
	await := func(check func(*assert.CollectT)) { require.EventuallyWithT(t, check, patience, 100*time.Millisecond) }

	pod, counter := m.redis(t, "ams", 1<<16)
	for _, site := range []string{"ams", "fra"} {
		m.inSite(t, site, "echo 'neighbors: {interface: wan0}' >>/etc/drover/agent.yaml")
	}
	m.kill(t, "ams", "fra")
	m.requireCounting(t, counter)
	m.awaitWhole(t)
	six := m.overIPv6(t, pod)

	for _, to := range []string{"fra", "ams"} {
		_, err := m.migrate(t.Context(), t, "ams", pod.Name, to)
		require.NoError(t, err)
		site, err := m.Site(to)
		require.NoError(t, err)
		await(func(c *assert.CollectT) {
			routes, err := router.Routes(t.Context(), netip.MustParseAddr(pod.Address))
			require.NoError(c, err)
			assert.Equal(c, []bird.Route{{Via: site.Address}}, routes)
		})
		require.Contains(t, m.inSite(t, lab.ClientSite, "ip route get "+pod.Address), "via "+site.Address.String())
		mac := strings.Fields(m.inSite(t, to, "ip -brief link show wan0"))[2]
		require.Contains(t, m.inSite(t, lab.ClientSite, "ip neighbor show "+pod.Addresses[1]), mac)
		m.requireCounting(t, counter)
		m.requireCounting(t, six)
	}
	m.requireUnharmed(t, counter)
	m.requireUnharmed(t, six)
	require.NotContains(t, router.Log(), "removed [sole] "+pod.Address, "the router always had a route")
	require.Regexp(t, `BGP: 10.77.250.1 \(AS 64500\) established for .*; routes announced: 1\n`, m.inSite(t, "ams", executable+" status"))
}
