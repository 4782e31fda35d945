package configs

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestInvalidBGPIsRefused(t *testing.T) {
	const router = "{address: 192.0.2.1, asn: 2}"
	peers := func(list string) string { return "bgp: {asn: 1, peers: [" + list + "]}" }
	with := func(field string) string { return peers("{address: 192.0.2.1, asn: 2, " + field + "}") }
	for yaml, want := range map[string]string{
		"bgp: {peers: [" + router + "]}":              `"bgp.asn" is missing`,
		peers("{asn: 2}"):                             `"bgp.peers[0].address" is missing`,
		peers("192.0.2.1"):                            "fields and their values",
		peers("{address: 192.0.2.1, asn: 0}"):         "0 is reserved",
		peers(`{address: "fe80::1", asn: 2}`):         "not IPv6 link-local",
		peers(router + "," + router):                  "192.0.2.1 is listed twice",
		peers(strings.Repeat(router+",", 33)):         "33 are too many",
		peers(router) + "\ngateway: true":             "podCIDR instead of pods",
		with(`localAddress: "2001:db8::1"`):           "cannot connect to 192.0.2.1",
		with("passwordFile: p"):                       "is not absolute",
		with("bfd: 1ms"):                              "from 50ms to 10s",
		with("nodes: [A]"):                            "bgp.peers[0].nodes",
		"bgp: {announce: [pod]}":                      `did you mean "pods"`,
		`bgp: {communities: ["65536:1"]}`:             "is not a community",
		"bgp: {holdTime: 2s}":                         "too short",
		"bgp: {restartTime: 2h}":                      "too long",
		"neighbors: {interface: eth0}\ngateway: true": "remove neighbors.interface",
		"neighbors: {loadBalancerNodes: [ams]}":       `"neighbors.interface" is missing`,
		"neighbors: {interface: ../all}":              "the name of an interface",
	} {
		_, err := Parse("agent.yaml", []byte(minimal+yaml+"\n"))
		var invalid *Error
		require.ErrorAs(t, err, &invalid, yaml)
		assert.Len(t, invalid.Problems, 1, yaml)
		assert.ErrorContains(t, err, want)
	}
}

func TestNodeUsesOnlyItsOwnPeers(t *testing.T) {
	c, err := Parse("agent.yaml", []byte(minimal+`bgp:
  asn: 1
  peers: [{address: 192.0.2.1, asn: 2, nodes: [fra]}, {address: 192.0.2.1, asn: 3, nodes: [ams]}, {address: 192.0.2.2, asn: 4}]`))
	require.NoError(t, err)
	assert.Equal(t, c.BGP.Peers[1:], c.BGP.PeersOf("ams"))
}

func FuzzCommunity(f *testing.F) {
	for _, seed := range []string{"", "1", "1:2", "65536:1", "65536:1:2", "1:2:3:4", "no-export"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, s string) {
		n := Community(s).Numbers()
		require.Contains(t, []int{0, 2, 3}, len(n))
		if len(n) == 2 {
			require.Zero(t, (n[0]|n[1])>>16)
		}
	})
}
