//go:build root

package route

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// sendSYN begins a connection as CRIU restores one: always with the same port and sequence number.
func (c *caller) sendSYN() (conn net.Conn) {
	c.from.inside(func() error {
		const sendQueue = 2
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return err
		}
		file := os.NewFile(uintptr(fd), "socket")
		defer file.Close()
		set := func(option, value int) error { return unix.SetsockoptInt(fd, unix.IPPROTO_TCP, option, value) }
		if err := errors.Join(set(unix.TCP_REPAIR, 1), set(unix.TCP_REPAIR_QUEUE, sendQueue), set(unix.TCP_QUEUE_SEQ, 1000),
			unix.Bind(fd, &unix.SockaddrInet4{Port: 5000}), set(unix.TCP_REPAIR, 0)); err != nil {
			return err
		}
		if err := unix.Connect(fd, &unix.SockaddrInet4{Addr: podAddr(5).As4(), Port: 80}); !errors.Is(err, unix.EINPROGRESS) {
			return err
		}
		conn, err = net.FileConn(file)
		return err
	})
	c.Cleanup(func() { _ = conn.Close() })
	return conn
}

func TestAHandshakeSurvivesMovesOfBothEnds(t *testing.T) {
	c := newCaller(t)
	client, uid := c.fra.r, uidOf(6)
	require.NoError(t, client.Hold(uid))
	frozen, sent := c.sendSYN(), time.Now()
	require.Eventually(t, func() bool { return c.halfOpen() == 1 && time.Since(sent) > 5*time.Millisecond }, time.Minute, time.Millisecond,
		"the SYN-ACK is held, and the clock of TCP timestamps has advanced")
	opening, err := client.Opening(uid)
	require.NoError(t, err)
	require.Equal(t, []Connection{{netip.AddrPortFrom(podAddr(5), 80), 5000}}, opening)

	require.NoError(t, errors.Join(frozen.Close(), c.listener.Close())) // a server that moves loses its half-open connections too
	c.to.echo(80)
	require.NoError(t, client.MuteSYNs(uid, opening))
	restored := c.sendSYN()
	require.NoError(t, client.Release(uid))
	ask(t, c.from.dial("tcp", podAddr(5), 80))
	require.NoError(t, client.UnmuteSYNs(uid))
	ask(t, restored)
	require.Empty(t, c.from.tables())
}
