//go:build root

package host

import (
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/wan"
	"github.com/drover-mesh/drover/test/workload"
)

// byteCount counts what is written to it.
type byteCount struct{ atomic.Int64 }

func (c *byteCount) Write(p []byte) (int, error) {
	c.Add(int64(len(p)))
	return len(p), nil
}

// stream sends from one node to another until the test ends. It uses CUBIC, which yields to a move's BBR when packets are dropped.
func (m *mesh) stream(t *testing.T, from, to lab.Site) *byteCount {
	t.Helper()
	var listener net.Listener
	require.NoError(t, m.InNetwork(to.Name, func() (err error) {
		listener, err = net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.AddrPortFrom(to.NodeAddress(), 0)))
		return err
	}))
	defer listener.Close()
	dialer := net.Dialer{Timeout: patience, Control: func(_, _ string, c syscall.RawConn) (err error) {
		_ = c.Control(func(fd uintptr) { err = unix.SetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION, "cubic") })
		return err
	}}
	var sender net.Conn
	require.NoError(t, m.InNetwork(from.Name, func() (err error) { sender, err = dialer.Dial("tcp", listener.Addr().String()); return err }))
	receiver, err := listener.Accept()
	require.NoError(t, err)
	zeros, err := os.Open("/dev/zero")
	require.NoError(t, err)
	var copies sync.WaitGroup
	t.Cleanup(func() { _, _, _ = sender.Close(), receiver.Close(), zeros.Close(); copies.Wait() })
	got := &byteCount{}
	copies.Go(func() { _, _ = io.Copy(sender, zeros) })
	copies.Go(func() { _, _ = io.Copy(got, receiver) })
	return got
}

// Both streams and the move take the one relay's link to nyc. The pod has a lease, so a gap of some seconds would freeze it.
func TestRelayedMoveLeavesRoomForOtherTraffic(t *testing.T) {
	const (
		size = 12 << 20
		// alive is for a stream that shares a queue with the move. It gets what CUBIC gets beside BBR on any link.
		alive = 16 << 10
	)
	m := behindNAT(t, natShareName, lab.Cloud, lab.Home, lab.CGNAT, lab.CGNAT)
	fra, nyc, sin := m.Sites()[1], m.Sites()[2], m.Sites()[3]
	counter := m.publicRedis(t, "fra", withFailover(workload.Redis), size)
	for _, limit := range []struct {
		name  string
		set   func(t *testing.T)
		share int64 // the least bytes of the other pair
	}{
		{"a thin link", func(t *testing.T) { m.slow(t, "ams", "nyc", wan.Rate(20e6)) }, alive},
		{"relayRate", func(t *testing.T) {
			m.inSite(t, "ams", "echo 'relayRate: 20mbit' >>/etc/drover/agent.yaml")
			m.kill(t, "ams")
			m.awaitWhole(t)
		}, size / 5},
	} {
		t.Run(limit.name, func(t *testing.T) {
			m.healLinks(t)
			for _, to := range []string{"nyc", "fra"} { // the first move also copies the image
				if m.awaitSettled(t, "redis").Node != to {
					_, err := m.migrate(t.Context(), t, "ams", "redis", to)
					require.NoError(t, err)
				}
			}
			limit.set(t)
			samePair, otherPair := m.stream(t, fra, nyc), m.stream(t, sin, nyc)
			var same, other int64
			begin := on("precopy", api.StepStarted, func() { samePair.Store(0); otherPair.Store(0) })
			end := on("precopy", api.StepDone, func() { same, other = samePair.Load(), otherPair.Load() })
			_, err := m.migrate(t.Context(), t, "ams", "redis", "nyc", begin, end)
			require.NoError(t, err)
			t.Logf("beside a move of %d bytes, its own pair carried %d and another %d", size, same, other)
			require.Greater(t, same, int64(alive))
			require.Greater(t, other, limit.share)
		})
	}
	m.requireUnharmed(t, counter)
	for _, site := range []string{"fra", "nyc"} {
		log, err := os.ReadFile(m.AgentLog(site))
		require.NoError(t, err)
		require.NotContains(t, string(log), "while this node had no lease")
	}
}
