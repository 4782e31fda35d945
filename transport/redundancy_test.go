package transport_test

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/transport"
)

// sendWhole sends size bytes on a new wide stream, and requires that they arrive.
func sendWhole(t *testing.T, from, to *transport.Transport, size int) {
	t.Helper()
	a, b := pair(t, from, to, transport.Wide)
	sent := noise(size)
	go func() {
		_, _ = a.Write(sent) // the reader notices a failure
		_ = a.Close()
	}()
	got, err := io.ReadAll(b)
	require.NoError(t, err)
	require.True(t, string(sent) == string(got), "got %d of %d bytes", len(got), len(sent))
	require.NoError(t, b.Close())
}

func TestExpeditedBytesNeedNoRetransmission(t *testing.T) {
	m := newMesh(t, "ams", "fra")
	ams, fra := m.start(m.config("ams")), m.start(m.config("fra"))
	link := newRelay(t, fra.Addr(), linkSpec{delay: 10 * time.Millisecond, loss: 11})
	m.route("fra", link.addr())
	transport.MarkLossy(ams, "fra")
	_, err := ams.Warm(t.Context(), "fra")
	require.NoError(t, err)
	require.False(t, transport.Copies(fra))
	ams.Expedite("fra")
	require.Eventually(t, func() bool { return transport.Copies(fra) }, time.Minute, time.Millisecond, "the peer copies its responses")

	before, dropped := transport.UrgentLane(ams, "fra"), link.to.dropped.Load()
	const rounds, size = 40, 8 << 10
	for range rounds {
		ams.Expedite("fra")
		sendWhole(t, ams, fra, size)
	}
	after := transport.UrgentLane(ams, "fra")
	require.Greater(t, after.BytesSent-before.BytesSent, uint64(rounds*size))
	require.Greater(t, link.to.dropped.Load()-dropped, int64(25))
	require.Less(t, after.PacketsLost-before.PacketsLost, uint64(10), "without copies it would be 30")
}
