package netmap

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHostBitsStay(t *testing.T) {
	for to, want := range map[string]string{
		"10.246.0.0/16": "10.246.201.7", "100.64.64.0/18": "100.64.73.7", "192.0.2.1/32": "192.0.2.1", "0.0.0.0/0": "10.42.201.7",
	} {
		require.Equal(t, want, Addr(netip.MustParseAddr("10.42.201.7"), netip.MustParsePrefix(to)).String(), to)
	}
	require.Equal(t, "10.246.3.0/24", Subnet(netip.MustParsePrefix("10.42.3.0/24"), netip.MustParsePrefix("10.246.0.0/16")).String())
}
