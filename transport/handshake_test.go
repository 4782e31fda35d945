package transport

import (
	"net"
	"testing"
	"testing/synctest"

	"github.com/quic-go/quic-go"
	"github.com/stretchr/testify/require"
)

func TestHandshakesAreLimitedBySourceAndInTotal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newHandshakeLimiter()
		admitted := func(sources int, verified bool) (n int) {
			for i := range 2 * totalBurst {
				from := &net.UDPAddr{IP: net.IPv4(127, 0, 0, byte(i%sources)), Port: i}
				if _, err := l.admit(t.Context(), &quic.ClientInfo{RemoteAddr: from, AddrVerified: verified}); err == nil {
					n++
				}
			}
			return n
		}
		admitted(1, false)
		require.Equal(t, sourceBurst, admitted(1, true), "forged packets don't count")
		require.Equal(t, totalBurst-sourceBurst, admitted(200, true))
	})
}
