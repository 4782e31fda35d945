//go:build root

package service

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

const nodePort, balancerIP = "192.0.2.1:30080", "198.51.100.7:80"

// reload saves a host's ruleset and loads it again, as an operator's firewall does.
func (h *host) reload() {
	require.NoError(h.t, h.do(func() error {
		if out, err := exec.Command("sh", "-ec", `saved=$(nft list ruleset); nft flush ruleset; echo "$saved" | nft -f -`).CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	}))
}

// The host fra has no route to the client, so its pod's replies must return through ams.
func TestLocalTrafficPolicyKeepsTheClientsAddress(t *testing.T) {
	n := newNetwork(t)
	n.service("web", web+", externalTrafficPolicy: Local")
	client, addr := n.run("client", "ams", false)
	n.needs.HostPorts = []state.HostPort{{Port: 80, Protocol: state.TCP, To: 8080}} // whose source NAT must not apply
	n.run("far", "fra", true)
	for _, protocol := range []string{"tcp", "udp"} {
		assert.Contains(t, n.outside.connect(protocol, nodePort)(), "refused")
		assert.Equal(t, "far 192.0.2.9", n.outside.connect(protocol, balancerIP)())
		assert.Equal(t, "far 10.77.0.1", n.outside.connect(protocol, clusterIP)())
		assert.Equal(t, "far "+addr, client.connect(protocol, nodePort)())
		assert.Equal(t, "far 10.77.0.1", n.hosts["ams"].connect(protocol, nodePort)())
	}
	n.hosts["ams"].reload()
	n.hosts["fra"].reload()
	assert.Equal(t, "far 192.0.2.9", n.outside.connect("tcp", balancerIP)(), "with a saved ruleset")

	n.needs.HostPorts = nil
	n.run("near", "ams", true)
	for range 10 {
		require.Equal(t, "near 192.0.2.9", n.outside.connect("tcp", nodePort)())
		require.Equal(t, "near 192.0.2.9", n.outside.connect("udp", balancerIP)())
	}
	n.commit(state.MarkDeleting{Name: "near"})
	n.sync()
	assert.Equal(t, "near 192.0.2.9", n.outside.connect("tcp", nodePort)())
	assert.Equal(t, "far 192.0.2.9", n.outside.connect("tcp", balancerIP)())
}

// servers returns the names of the pods that twelve outside clients reach.
func (n *network) servers(address string) (names string) {
	for i := range 12 {
		source := fmt.Sprint("192.0.2.", 100+i)
		n.outside.ip("addr replace "+source+"/24 dev lan", "route replace default via 192.0.2.1 src "+source)
		names += strings.TrimSuffix(n.outside.connect("tcp", address)(), " 10.77.0.1")
	}
	return names
}

func TestClientsKeepTheirPods(t *testing.T) {
	const sticky = web + ", sessionAffinity: ClientIP"
	n := newNetwork(t)
	ams := n.hosts["ams"]
	n.service("web", sticky)
	n.run("a", "fra", true)
	n.run("b", "fra", true)
	first := n.servers(clusterIP)
	require.Regexp(t, "^(a+b|b+a)[ab]*$", first)

	n.run("c", "ams", true)
	require.Equal(t, first, n.servers(clusterIP), "with another pod")
	require.Equal(t, first, n.servers(balancerIP), "at another address")
	ams.reload()
	require.Equal(t, first, n.servers(clusterIP), "with a saved ruleset")
	ams.loop = New(n.config("ams", int(ams.ns)))
	n.service("web", sticky+", trafficDistribution: PreferSameNode")
	n.sync()
	require.Equal(t, first, n.servers(clusterIP), "after a restart, and although new clients would get c")

	for _, ready := range []bool{false, true} {
		n.ready("a", ready)
		n.sync()
		require.Equal(t, strings.ReplaceAll(first, "a", "c"), n.servers(clusterIP), "only the clients of a change, and only once")
	}

	n.service("web", sticky+", trafficDistribution: PreferSameNode, sessionAffinityConfig: {clientIP: {timeoutSeconds: 1}}")
	n.sync()
	n.servers(clusterIP)
	<-time.After(1100 * time.Millisecond) // polling would renew the entries
	require.Regexp(t, "^c+$", n.servers(clusterIP), "after the timeout")
}
