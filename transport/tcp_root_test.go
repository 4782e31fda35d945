//go:build root

package transport_test

import (
	"crypto/tls"
	"io"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/transport"
)

// tcpNodes returns two nodes with one unused TCP connection from the first to the second, and the switch that revokes the first.
func tcpNodes(t *testing.T) (ams, fra *transport.Transport, revoked *atomic.Bool) {
	m, revoked := newMesh(t, "ams", "fra"), new(atomic.Bool)
	config := m.config("fra")
	config.Addr = netip.MustParseAddrPort("127.0.74.1:0") // on 127.0.0.1 other tests may use the TCP port of the same number
	config.Revoked = func(string, uint64) string {
		if revoked.Load() {
			return "removed"
		}
		return ""
	}
	ams, fra = m.start(m.config("ams")), m.start(config)
	transport.MarkLossy(ams, "fra")
	sendWhole(t, ams, fra, 1<<20)
	awaitIdleTCP(t, ams, 1)
	return ams, fra, revoked
}

func awaitIdleTCP(t *testing.T, ams *transport.Transport, n int) []string {
	t.Helper()
	require.Eventually(t, func() bool { return len(transport.IdleTCP(ams, "fra")) == n }, 20*time.Second, time.Millisecond)
	return transport.IdleTCP(ams, "fra")
}

func TestStreamsReuseATCPConnection(t *testing.T) {
	ams, fra, _ := tcpNodes(t)
	first, before := transport.IdleTCP(ams, "fra"), ams.Stats("fra")
	sendWhole(t, ams, fra, 32<<20)
	require.Equal(t, first, awaitIdleTCP(t, ams, 1))
	after := ams.Stats("fra")
	require.Greater(t, after.WireSent-before.WireSent, int64(32<<20))
	require.Less(t, after.PacketsSent-before.PacketsSent, int64(10_000), "QUIC would need 28,000")
}

func TestAStreamOnTCPEndsWithEitherSide(t *testing.T) {
	for _, end := range []string{"reader", "writer", "revoked"} {
		t.Run(end, func(t *testing.T) {
			ams, fra, revoked := tcpNodes(t)
			a, b := pair(t, ams, fra, transport.Wide)
			wrote := make(chan error, 1)
			go func() {
				_, err := a.Write(make([]byte, 1<<30))
				wrote <- err
			}()
			_, err := io.CopyN(io.Discard, b, 8<<20)
			require.NoError(t, err)
			switch end {
			case "reader":
				require.NoError(t, b.Close())
			case "writer":
				a.Reset(transport.FirstUserCode)
			case "revoked":
				revoked.Store(true)
				fra.CloseRevoked()
			}
			_, err = io.Copy(io.Discard, b)
			require.Error(t, err)
			require.Error(t, <-wrote)
		})
	}
}

func TestTCPAdmitsOnlyNodesOfTheMesh(t *testing.T) {
	ams, fra, revoked := tcpNodes(t)
	revoked.Store(true)
	anonymous := ams.Identity().TLS("fra")
	anonymous.Certificates = nil
	for _, config := range []*tls.Config{anonymous, ams.Identity().TLS("fra")} {
		conn, err := (&tls.Dialer{Config: config}).DialContext(t.Context(), "tcp", fra.Addr().String())
		require.NoError(t, err)
		_, err = conn.Read(make([]byte, 1))
		require.ErrorContains(t, err, "certificate")
		_ = conn.Close()
	}
}
