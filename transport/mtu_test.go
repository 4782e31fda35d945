package transport_test

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/transport"
)

// relayed returns two nodes, of which the first reaches the second through a relay.
func relayed(t *testing.T) (ams, fra *transport.Transport, r *relay) {
	t.Helper()
	m := newMesh(t, "ams", "fra")
	ams, fra = m.start(m.config("ams")), m.start(m.config("fra"))
	r = newRelay(t, fra.Addr(), linkSpec{})
	m.route("fra", r.addr())
	return ams, fra, r
}

// sendBothWays sends a mebibyte in each direction.
func sendBothWays(t *testing.T, a, b *transport.Conn) {
	t.Helper()
	const size = 1 << 20
	for from, to := range map[*transport.Conn]*transport.Conn{a: b, b: a} {
		require.NoError(t, to.SetReadDeadline(time.Now().Add(30*time.Second)))
		go from.Write(make([]byte, size))
		_, err := io.CopyN(io.Discard, to, size)
		require.NoError(t, err)
	}
}

func TestStreamSurvivesShrinkingMTU(t *testing.T) {
	ams, fra, r := relayed(t)
	a, b := pair(t, ams, fra, transport.Bulk)
	sendBothWays(t, a, b) // path MTU discovery would raise the packet size meanwhile
	r.mtu.Store(1280)
	sendBothWays(t, a, b)
}

func TestConnectsOverNarrowPath(t *testing.T) {
	ams, fra, r := relayed(t)
	r.mtu.Store(1280)
	a, b := pair(t, ams, fra, transport.API)
	sendBothWays(t, a, b)
}

func TestProbe(t *testing.T) {
	ams, fra, r := relayed(t)
	require.NoError(t, ams.Probe(t.Context(), "fra"))
	transport.AwaitSessions(within(t, time.Minute), fra, 0)
	require.Zero(t, transport.Sessions(fra), "a probe leaves no connection")
	require.Positive(t, ams.RTT("fra"))

	r.mtu.Store(1200)
	require.Error(t, ams.Probe(within(t, 200*time.Millisecond), "fra"), "only small packets pass")
}
