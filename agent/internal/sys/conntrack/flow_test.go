package conntrack

import (
	"encoding/binary"
	"net/netip"
	"testing"

	"github.com/mdlayher/netlink"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func encoded(t testing.TB, f Flow) []byte {
	e := netlink.NewAttributeEncoder()
	e.ByteOrder = binary.BigEndian
	f.encode(e)
	b, err := e.Encode()
	require.NoError(t, err)
	return b
}

func FuzzDecode(f *testing.F) {
	orig := Tuple{netip.MustParseAddrPort("10.244.1.5:40000"), netip.MustParseAddrPort("10.96.0.7:80")}
	seed := Flow{Protocol: unix.IPPROTO_TCP, Orig: orig, Reply: orig.Inverse(), State: Established, Timeout: 60, Mark: 7}
	got, ok, err := decode(encoded(f, seed))
	require.NoError(f, err)
	require.True(f, ok)
	require.Equal(f, seed, got)
	f.Add(encoded(f, seed))
	f.Fuzz(func(t *testing.T, attributes []byte) {
		flow, ok, err := decode(attributes)
		if err != nil || !ok {
			return
		}
		again, ok, err := decode(encoded(t, flow))
		require.NoError(t, err)
		require.True(t, ok)
		require.Equal(t, flow.Orig, again.Orig)
	})
}
