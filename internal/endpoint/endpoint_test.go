package endpoint

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestResolveSortsAndDropsDoubles(t *testing.T) {
	got, err := Resolve(t.Context(), "127.0.0.9", "::ffff:127.0.0.2", "", "127.0.0.9")
	require.NoError(t, err, "one host without an address is no failure")
	require.Equal(t, []netip.Addr{netip.MustParseAddr("127.0.0.2"), netip.MustParseAddr("127.0.0.9")}, got)

	_, err = Resolve(t.Context(), "")
	require.ErrorContains(t, err, "no such host")
}

func TestAddressesWithoutARouteComeLast(t *testing.T) {
	unrouted, routed := netip.MustParseAddr("fe80::1"), netip.MustParseAddr("127.0.0.1") // a link-local address needs a zone
	require.False(t, hasRoute(unrouted))
	require.Equal(t, []netip.Addr{routed, unrouted}, best([]netip.Addr{unrouted, routed}))
}
