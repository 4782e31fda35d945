package route

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func FuzzParseSegment(f *testing.F) {
	for address, protocolAt := range map[string]int{"10.88.0.5:80": 9, "[fd00::5]:80": 6} {
		end := netip.MustParseAddrPort(address)
		frame := datagram(end.Addr(), end, end, make([]byte, 20))
		frame[vnetHeader+ethernetHeader+protocolAt] = unix.IPPROTO_TCP
		f.Add(frame)
	}
	f.Fuzz(func(t *testing.T, frame []byte) {
		s, ok := parseSegment(frame)
		require.Equal(t, ok, s.from.IsValid() && s.to.IsValid())
	})
}
