//go:build root

package host

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/lab"
)

// The pod accepts and reads nothing through a restore, a checkpoint, a rollback and two moves.
func TestWaitingConnectionsAndDatagramsMoveWithThePod(t *testing.T) {
	m := begin(t)
	s := m.script(t, "ams", scriptPod("queues"))
	s.during(func() { // this ends all connections with other hosts, so the clients come later
		saved, err := m.clients["ams"].CreateCheckpoint(t.Context(), "queues", "")
		require.NoError(t, err)
		_, err = m.clients["ams"].RestoreCheckpoint(t.Context(), saved.Name, "")
		require.NoError(t, err)
		require.NoError(t, m.clients["ams"].RemoveCheckpoint(t.Context(), saved.Name))
	})
	var clients errgroup.Group
	finished := make(chan struct{})
	for _, address := range s.pod.Addresses {
		dial := func(network, port string) net.Conn {
			conn, err := m.Dialer(lab.ClientSite)(t.Context(), network, net.JoinHostPort(address, port))
			require.NoError(t, err)
			t.Cleanup(func() { conn.Close() })
			require.NoError(t, conn.SetDeadline(time.Now().Add(10*time.Minute)))
			return conn
		}
		for _, size := range []int{0, 5, 8 << 20} { // the last fills the buffers at both ends
			early, late := dial("tcp", "7000").(*net.TCPConn), dial("tcp", "7000").(*net.TCPConn)
			clients.Go(func() error { return askEcho(early, size, nil) })
			clients.Go(func() error { return askEcho(late, size, finished) })
		}
		silent := dial("tcp", "7001").(*net.TCPConn) // its listener has TCP_DEFER_ACCEPT
		clients.Go(func() error { <-finished; return askEcho(silent, 1<<20, nil) })
		datagrams := dial("udp", "7000")
		raw, err := datagrams.(*net.UDPConn).SyscallConn()
		require.NoError(t, err)
		require.NoError(t, raw.Control(func(fd uintptr) { // no router splits IPv6 for the overlay; an IPv4 socket refuses the option
			_ = unix.SetsockoptInt(int(fd), unix.SOL_IPV6, unix.IPV6_MTU, 1280)
		}))
		for _, size := range []int{1, 20_000, 2} {
			_, err := datagrams.Write(make([]byte, size))
			require.NoError(t, err)
		}
		clients.Go(func() error { return readAnswers(datagrams, "1", "20000", "2") })
	}

	s.checkpoint()
	s.rollBack("fra")
	require.Empty(t, s.move("fra", api.MoveOptions{}).Warnings)
	s.move("nyc", api.MoveOptions{Mode: "stop-copy"})
	s.finish()
	close(finished)
	require.NoError(t, clients.Wait())
}

// askEcho sends random bytes, and expects them back. It sends its FIN at once if hold is nil, and else when that is closed.
func askEcho(conn *net.TCPConn, size int, hold <-chan struct{}) error {
	sent := make([]byte, size)
	rand.Read(sent)
	var sending errgroup.Group
	sending.Go(func() error {
		if _, err := conn.Write(sent); err != nil {
			return err
		}
		if hold != nil {
			<-hold
		}
		return conn.CloseWrite()
	})
	got, err := io.ReadAll(conn)
	if err != nil || !bytes.Equal(got, sent) {
		return fmt.Errorf("%s got %d of %d bytes back: %w", conn.LocalAddr(), len(got), size, err)
	}
	return sending.Wait()
}

func readAnswers(conn net.Conn, all ...string) error {
	for _, want := range all {
		got := make([]byte, 100)
		if n, err := conn.Read(got); err != nil || string(got[:n]) != want {
			return fmt.Errorf("%s got %q instead of %s: %w", conn.LocalAddr(), got[:n], want, err)
		}
	}
	return nil
}
