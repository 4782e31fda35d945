package configs

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNATSettingsAreChecked(t *testing.T) {
	const base = "node: ams\nservers: [ams]\naddress: 10.86.0.1:7400\n"
	const tunnels = base + "overlay: {backend: wireguard}\n"
	for text, want := range map[string]string{
		base + "endpoints: [example.org]":                                       "NAT needs the overlay wireguard",
		tunnels + `endpoints: ["example.org:7400"]`:                             "must have no port",
		tunnels + "endpoints: [a, b, c, d, e]":                                  "there are 5",
		tunnels + "joinEndpoints: [example.org]":                                "is not HOST:PORT",
		tunnels + "nodeCIDR: 10.88.0.0/24":                                      "overlaps the podCIDR",
		tunnels + "nodeCIDR: 10.86.0.0/20":                                      "needs endpoints or joinEndpoints",
		tunnels + "nodeCIDR: 10.86.0.0/20\nendpoints: [a]\ngossip: 192.0.2.1:1": "has only the address 10.86.0.1",
	} {
		_, err := Parse("agent.yaml", []byte(text))
		require.ErrorContains(t, err, want, text)
	}
}
