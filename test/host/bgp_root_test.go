//go:build root

package host

import (
	"bytes"
	"context"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/bird"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
)

const (
	balancerIP       = "10.86.0.7"
	announcedIP      = "10.87.0.9"
	announcedService = "{apiVersion: v1, kind: Service, metadata: {name: redis}, spec: {type: LoadBalancer, clusterIP: " + announcedIP + ", selector: {app: redis}, ports: [{port: 6379}]}}"
)

// The client has no static route. It finds the pod's IPv4 address and its Service by BGP, and its IPv6 address by neighbor discovery.
func TestOutsideClientFollowsAPod(t *testing.T) {
	m := twoSites(t, lab.Options{Name: bgpName, BGP: true})
	m.inSite(t, lab.ClientSite, "ip route del "+m.PodCIDR().String()+" && ip route replace "+podCIDR6.String()+" dev wan0")
	require.Contains(t, m.inSite(t, "ams", executable+" status"), "the BGP session with 10.77.250.1 is down")
	router, err := m.StartBIRD(t.Context(), false)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, router.Close()) })
	await := func(check func(*assert.CollectT)) { require.EventuallyWithT(t, check, patience, 100*time.Millisecond) }

	count := func(address string) *workload.Counter {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		counter, err := workload.NewCounter(ctx, m.Dialer(lab.ClientSite), address+":6379")
		require.NoError(t, err)
		counter.Start()
		return counter
	}

	pod := m.run(t, "ams", bytes.Replace(workload.Redis, []byte("metadata:"), []byte("metadata:\n  labels: {app: redis}"), 1))
	m.inSite(t, "ams", executable+" mesh network --load-balancer-pool "+balancerIP+"/32")
	m.inSite(t, "ams", "echo '"+announcedService+"' | "+executable+" apply -f -")
	await(func(c *assert.CollectT) { // until then the router may still change its choice
		routes, err := router.Routes(t.Context(), netip.MustParseAddr(announcedIP))
		require.NoError(c, err)
		assert.Len(c, routes, 2)
	})
	counter, service := count(pod.Address), count(announcedIP)
	for _, site := range []string{"ams", "fra"} {
		m.inSite(t, site, "echo 'neighbors: {interface: wan0, loadBalancerNodes: [fra, ams]}' >>/etc/drover/agent.yaml")
	}
	m.kill(t, "ams", "fra")
	m.requireCounting(t, counter)
	m.awaitWhole(t)
	m.inSite(t, lab.ClientSite, "ip route add "+balancerIP+" dev wan0") // it wins over BIRD's route, so the client needs ARP
	await(func(c *assert.CollectT) {
		assert.Contains(c, m.inSite(t, "fra", "ip neighbor show proxy"), balancerIP)
		assert.NotContains(c, m.inSite(t, "ams", "ip neighbor show proxy"), balancerIP)
	})
	six, balanced := m.overIPv6(t, pod), count(balancerIP)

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
		m.requireCounting(t, balanced)
		m.requireCounting(t, service)
	}
	m.requireUnharmed(t, counter)
	m.requireUnharmed(t, six)
	m.requireUnharmed(t, balanced)
	m.requireUnharmed(t, service)
	require.NotContains(t, router.Log(), "removed [sole] "+pod.Address, "the router always had a route")
	require.Regexp(t, `BGP: 10.77.250.1 \(AS 64500\) established for .*; routes announced: 3$`, m.inSite(t, "ams", executable+" status"))
}
