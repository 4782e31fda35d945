//go:build root

package neighbor

import (
	"log/slog"
	"net/netip"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/isolation"
)

func TestMain(m *testing.M) { isolation.Main(m, "neighbor", nil) }

const nodeMAC, sourceMAC = "02:00:00:00:00:02", "02:00:00:00:00:01"

func shell(t require.TestingT, script string) string {
	out, err := exec.Command("sh", "-ec", script).CombinedOutput()
	require.NoError(t, err, "%s", out)
	return string(out)
}

func TestNeighborsFollowAPod(t *testing.T) {
	shell(t, `cd /proc/sys/net; echo 1 >ipv4/ip_forward; echo 1 >ipv6/conf/all/forwarding; echo 0 >ipv6/conf/default/accept_dad
ip netns add client
ip link add eth0 address `+nodeMAC+` up type veth peer eth0 netns client
ip link add pods up type veth peer inner; ip link set inner up
ip address add 10.88.1.2/16 dev eth0; ip address add fd00:88::2/64 dev eth0
ip route add 10.88.0.0/24 dev pods
ip neighbor add proxy 10.88.0.99 dev eth0
ip -n client link set eth0 up
ip -n client address add 10.88.1.9/16 dev eth0; ip -n client address add fe80::9/64 dev eth0 nodad`)
	t.Cleanup(func() { shell(t, "ip link del eth0; ip link del pods; ip netns del client") })
	mesh, pod := agenttest.DualStack(t)
	proxy := &Proxy{Node: "fra", Interface: "eth0"}
	apply := func() { require.NoError(t, proxy.apply(t.Context(), proxy.plan(mesh.View()))) }
	cache := func(t require.TestingT, verb string, addr netip.Addr, rest string) string {
		return shell(t, "ip -n client neighbor "+verb+" "+addr.String()+" dev eth0 "+rest)
	}
	await := func(check func(*assert.CollectT)) {
		require.EventuallyWithT(t, check, 20*time.Second, 20*time.Millisecond)
	}
	await(func(c *assert.CollectT) { // IPv6 starts once the kernel has noticed the carrier
		shell(c, "ip -6 route show table local dev eth0 | grep 'local fe80'; ip -n client link show eth0 | grep 'state UP'")
	})
	foreign := shell(t, "ip neighbor show proxy")

	for _, addr := range pod.Addrs() {
		cache(t, "add", addr, "nud stale lladdr "+sourceMAC)
	}
	mesh.Commit(t, state.Reserve{Migration: "m", Pod: "redis", Source: "ams", Target: "fra"})
	apply()
	assert.Equal(t, foreign, shell(t, "ip neighbor show proxy"), "only the owner answers")

	mesh.Commit(t, state.Activate{Migration: "m", Node: "fra", Epoch: 2})
	apply()
	for _, addr := range pod.Addrs() {
		await(func(c *assert.CollectT) {
			assert.Contains(c, cache(c, "show", addr, ""), nodeMAC, "the client is told")
		})
		cache(t, "del", addr, "")
		cache(t, "replace", addr, "use nud none")
		await(func(c *assert.CollectT) { assert.Contains(c, cache(c, "show", addr, ""), nodeMAC, "the client asks") })
	}

	(&Proxy{Log: slog.New(slog.DiscardHandler)}).Run(t.Context())
	assert.Equal(t, foreign, shell(t, "ip neighbor show proxy"), "turned off")
	apply()
	assert.Contains(t, shell(t, "ip neighbor show proxy"), pod.Addr.String()+" ", "repaired")
	mesh.Commit(t, state.Return{Migration: "m", Node: "fra", Reason: "no"})
	apply()
	assert.Equal(t, foreign, shell(t, "ip neighbor show proxy"), "the pod has left")
}

func TestInterfaceMustBeAnEthernet(t *testing.T) {
	require.ErrorContains(t, (&Proxy{Interface: "lo"}).apply(t.Context(), nil), "not an Ethernet")
	require.ErrorContains(t, (&Proxy{Interface: "eth7"}).apply(t.Context(), nil), "not found")
}
