//go:build root

package route

import (
	"context"
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// caller is a pod at fra that connects to one at ams.
type caller struct {
	*testing.T
	ams, fra  *site
	from, to  *place
	listener  net.Listener
	connected chan error
}

func newCaller(t *testing.T) *caller {
	w := newWorld(t, "ams", "fra")
	w.set(map[int]string{5: "ams", 6: "fra"})
	c := &caller{T: t, ams: w.sites[0], fra: w.sites[1], connected: make(chan error, 2)}
	c.to, c.from = c.ams.pod(5, false), c.fra.pod(6, false)
	c.to.inside(func() (err error) { c.listener, err = net.Listen("tcp", ":80"); return err })
	t.Cleanup(func() { _ = c.listener.Close() })
	return c
}

// call begins a connection in each family.
func (c *caller) call() {
	for _, to := range podAddrs(5) {
		go func() {
			c.connected <- inside(c.from.ns, func() error {
				conn, err := new(net.Dialer).DialContext(c.Context(), "tcp", netip.AddrPortFrom(to, 80).String())
				if err == nil {
					context.AfterFunc(c.Context(), func() { _ = conn.Close() })
				}
				return err
			})
		}()
	}
}

func (c *caller) awaitConnected() {
	c.Helper()
	require.NoError(c, <-c.connected)
	require.NoError(c, <-c.connected)
}

// halfOpen counts the handshakes that the pod has answered.
func (c *caller) halfOpen() (n int) {
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
		all, _ := c.ams.r.pods[uidOf(5)].pod.SocketDiagTCP(family) // none, if it is interrupted
		for _, s := range all {
			if s.State == tcpSynReceived {
				n++
			}
		}
	}
	return n
}

func (c *caller) finish(limit time.Duration) (left int) {
	c.Helper()
	left, err := c.ams.cutover(5, c.fra).FinishHandshakes(c.Context(), limit)
	require.NoError(c, err)
	return left
}

func TestNewConnectionsAreDeferredUntilThePodStays(t *testing.T) {
	c := newCaller(t)
	require.Zero(t, c.finish(time.Hour))
	_, err := c.from.dial("udp", podAddr(5), 53).Write([]byte("no SYN"))
	require.NoError(t, err)
	c.call()
	var syns Packets
	require.Eventually(t, func() (both bool) {
		syns, _ = c.ams.r.Unread(uidOf(5), nil)
		return len(syns) >= 2
	}, time.Minute, time.Millisecond)
	require.Zero(t, c.halfOpen())
	for _, syn := range syns {
		require.NotContains(t, string(syn), "no SYN")
	}

	require.NoError(t, c.fra.r.Hold(uidOf(6))) // so that the handshakes don't end
	require.NoError(t, c.ams.r.Admit(uidOf(5)))
	require.Eventually(t, func() bool { return c.halfOpen() == 2 }, time.Minute, time.Millisecond)
	require.NoError(t, c.fra.r.Release(uidOf(6)))
	c.awaitConnected()
	conn, err := nftables.New(nftables.WithNetNSFd(int(c.to.ns)))
	require.NoError(t, err)
	tables, err := conn.ListTables()
	require.NoError(t, err)
	require.Empty(t, tables)
	require.NoError(t, c.ams.r.Admit(uidOf(5)), "again")
}

func TestConnectionsThatWaitToBeAcceptedAreWaitedFor(t *testing.T) {
	c := newCaller(t)
	c.call()
	c.awaitConnected()
	require.Equal(t, 2, c.finish(10*time.Millisecond))
	for range 2 {
		conn, err := c.listener.Accept()
		require.NoError(t, err)
		defer conn.Close()
	}
	require.Zero(t, c.finish(time.Hour))
}

func TestWhatAClosedConnectionHasToSendIsWaitedFor(t *testing.T) {
	c := newCaller(t)
	slow := c.from.dial("tcp", podAddr(5), 80)
	conn, err := c.listener.Accept()
	require.NoError(t, err)
	raw, err := conn.(*net.TCPConn).SyscallConn()
	require.NoError(t, err)
	sent := 0
	require.NoError(t, raw.Control(func(fd uintptr) { // as much as there is room for
		for n := 0; n >= 0; n, _ = unix.Write(int(fd), make([]byte, 64<<10)) {
			sent += n
		}
	}))
	require.NoError(t, conn.Close())
	require.Equal(t, 1, c.finish(0))
	got, err := io.Copy(io.Discard, slow)
	require.NoError(t, err)
	require.EqualValues(t, sent, got)
	require.Zero(t, c.finish(time.Hour))
}

func TestDeferringEndsWithoutItsAgent(t *testing.T) {
	c := newCaller(t)
	c.finish(0)
	c.call()
	c.awaitConnected()
}
