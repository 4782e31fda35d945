//go:build root

package route

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/nft"
)

// A client that the pods' nodes can't reach, as over the internet, uses a node as its gateway: pods answer by that, wherever they are, also while its agent is
// started anew.
func TestPodsAnswerClientsByTheirGateway(t *testing.T) {
	w := newWorld(t, "ams", "fra")
	ams, fra := w.sites[0], w.sites[1]
	owners := map[int]string{5: "ams", 6: "fra"}
	w.set(owners)
	client := w.attach("client", 250)
	w.wan.route(testCIDR.String(), ams.cfg.Underlay.String())
	w.wan.route(testCIDR6.String(), wanAddr6(1, 1).String())
	for _, network := range []string{"10.77.250.0/24", "fd77:0:0:fa::/64"} {
		nowhere := netlink.Route{Dst: prefixOf(netip.MustParsePrefix(network)), Type: unix.RTN_BLACKHOLE}
		require.NoError(t, fra.nl.RouteReplace(&nowhere))
		t.Cleanup(func() { require.NoError(t, fra.nl.RouteDel(&nowhere)) })
	}
	pods := map[int]*place{5: ams.pod(5, false), 6: fra.pod(6, false)}
	for _, p := range pods {
		p.echo(80)
	}
	client.echo(80)
	client.inside(func() error {
		_, err := net.DialTimeout("tcp", netip.AddrPortFrom(podAddr(6), 80).String(), 300*time.Millisecond)
		require.Error(t, err, "without a gateway")
		return nil
	})

	ams.cfg.Gateway = true
	restart := func() {
		require.NoError(t, ams.r.Close())
		ams.open()
		w.set(owners)
	}
	restart()
	var conns []net.Conn
	for i := range pods {
		for _, to := range podAddrs(i) {
			for _, network := range []string{"tcp", "udp"} {
				conn := client.dial(network, to, 80)
				ask(t, conn)
				conns = append(conns, conn)
			}
		}
	}
	ask(t, pods[5].dial("tcp", netip.MustParseAddr("10.77.250.1"), 80))
	for range 20 {
		restart()
		for _, conn := range conns {
			ask(t, conn)
		}
	}
	require.Zero(t, w.looped())
	has, err := nft.Exists(int(ams.r.ns), clientsTable)
	require.NoError(t, err)
	require.True(t, has)
	require.NoError(t, ams.r.Teardown(t.Context()))
	has, err = nft.Exists(int(ams.r.ns), clientsTable)
	require.NoError(t, err)
	require.False(t, has)
}
