//go:build root

package sockets

import (
	"io"
	"net"
	"os"
	"os/exec"
	"runtime"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestTheLoopbackLockComesAndGoes(t *testing.T) {
	for _, chain := range []*nftables.Chain{egressChain(), outputChain()} {
		for _, address := range []string{"127.0.0.1:0", "[::1]:0"} {
			t.Run(chain.Name+" "+address, func(t *testing.T) {
				client, server := loopbackConnection(t, address)
				require.NoError(t, lockAt(ownNetNS, chain, nil))
				_, err := client.Write(make([]byte, 100_000))
				require.NoError(t, err)
				require.ErrorIs(t, readWithin(server, 50*time.Millisecond), os.ErrDeadlineExceeded)
				require.NoError(t, unlockLoopback(ownNetNS))
				require.NoError(t, unlockLoopback(ownNetNS), "it is idempotent")
				require.NoError(t, readWithin(server, time.Minute))
				tables, err := new(nftables.Conn).ListTables()
				require.NoError(t, err)
				require.Empty(t, tables)
			})
		}
	}
}

func TestKeepaliveEndsNoLockedConnection(t *testing.T) {
	client, server := loopbackConnection(t, "127.0.0.1:0")
	require.NoError(t, client.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: 1}))
	require.NoError(t, lockLoopback(ownNetNS, make([]endpoints, 5000)), "other connections are sending")
	require.ErrorIs(t, readWithin(client, 3*time.Second), os.ErrDeadlineExceeded, "a lost probe would end it after 2 s")
	require.NoError(t, unlockLoopback(ownNetNS))
	_, err := server.Write([]byte{1})
	require.NoError(t, err)
	require.NoError(t, readWithin(client, time.Minute))
}

func TestWindowProbesEndNoLockedConnection(t *testing.T) {
	for _, address := range []string{"127.0.0.1:0", "[::1]:0"} {
		t.Run(address, func(t *testing.T) {
			t.Parallel()
			client, server := loopbackConnection(t, address)
			require.NoError(t, os.WriteFile("/proc/sys/net/ipv4/tcp_retries2", []byte("7"), 0))
			require.NoError(t, client.SetWriteDeadline(time.Now().Add(500*time.Millisecond)))
			sent, err := client.Write(make([]byte, 64<<20))
			require.ErrorIs(t, err, os.ErrDeadlineExceeded, "the buffers are full")

			d := &Dump{Pod: Pod{NetNS: ownNetNS}, Dir: t.TempDir()}
			require.NoError(t, d.Lock(t.Context()))
			require.ErrorIs(t, readWithin(client, 6*time.Second), os.ErrDeadlineExceeded, "seven probes take 4 s, or 50 with a back-off")
			require.NoError(t, d.Unlock())
			require.NoError(t, server.SetReadDeadline(time.Now().Add(time.Minute)))
			_, err = io.ReadFull(server, make([]byte, sent))
			require.NoError(t, err)
		})
	}
}

const ownNetNS = "/proc/thread-self/ns/net"

// loopbackConnection moves the test into a new network namespace, and returns both ends of a connection there.
func loopbackConnection(t *testing.T, address string) (*net.TCPConn, net.Conn) {
	runtime.LockOSThread() // never unlocked: the thread and its namespace end with the test
	require.NoError(t, unix.Unshare(unix.CLONE_NEWNET))
	require.NoError(t, exec.Command("ip", "link", "set", "lo", "up").Run())
	listener, err := net.Listen("tcp", address)
	require.NoError(t, err)
	defer listener.Close()
	client, err := net.DialTCP("tcp", nil, listener.Addr().(*net.TCPAddr))
	require.NoError(t, err)
	server, err := listener.Accept()
	require.NoError(t, err)
	t.Cleanup(func() { client.Close(); server.Close() })
	return client, server
}

func readWithin(c net.Conn, timeout time.Duration) error {
	if err := c.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	_, err := c.Read(make([]byte, 1))
	return err
}
