package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/configs"
)

func TestMeshInitWithAnEndpoint(t *testing.T) {
	h := newHost(t)
	for flags, want := range map[string]string{
		"--endpoint 203.0.113.7":                                    "add --overlay wireguard",
		"--overlay wireguard --endpoint 203.0.113.7:7400":           "must have no port",
		"--overlay wireguard --endpoint a,b,c,d,e":                  "more than the limit of 4",
		"--overlay wireguard --endpoint a --node-cidr 10.87.0.0/20": "overlaps 10.87.0.0/16",
	} {
		c, code := h.drover(append([]string{"mesh", "init"}, strings.Fields(flags)...)...)
		require.Equal(t, exitUsage, code, flags)
		require.Contains(t, c.stderr.String(), want)
		require.Empty(t, h.files())
	}
	c, code := h.drover("mesh", "init", "--overlay", "wireguard", "--endpoint", "203.0.113.7", "--endpoint", "2001:db8::7", "--node-cidr", "172.20.0.0/24")
	require.Equal(t, exitOK, code, &c.stderr)
	config, err := configs.Load(h.config())
	require.NoError(t, err)
	require.Equal(t, "172.20.0.1:7400", config.Address.String())
	require.Equal(t, []string{"203.0.113.7", "2001:db8::7"}, config.Endpoints)
}
