package shim

import (
	"net/netip"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/fixture"
)

func TestFormatOfNetwork(t *testing.T) {
	n := Network{netip.MustParsePrefix("10.42.1.0/24"), netip.MustParsePrefix("10.246.1.0/24"), netip.MustParseAddr("192.0.2.1")}
	fixture.Format(t, "movable-network", func(dir string) error { return Store(dir).SetNetwork(n) }, func(t *testing.T, dir string) {
		require.Equal(t, n, Store(dir).Network())
		require.NoError(t, Store(dir).SetNetwork(Network{}))
		require.Zero(t, Store(dir).Network())
	})
}

func TestADamagedNetworkCountsAsNone(t *testing.T) {
	s := Store(t.TempDir())
	for _, text := range []string{"{", `{"fixed": "10.42.1.0/24"}`, `{"fixed": "fd00::/64", "movable": "fd01::/64", "node": "192.0.2.1"}`} {
		require.NoError(t, os.WriteFile(s.Path(networkFile), []byte(text), 0o600))
		require.Zero(t, s.Network(), text)
	}
}
