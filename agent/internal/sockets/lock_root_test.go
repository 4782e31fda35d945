//go:build root

package sockets

import (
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
				require.NoError(t, lockAt(ownNetNS, chain))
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
	require.NoError(t, lockLoopback(ownNetNS))
	require.ErrorIs(t, readWithin(client, 3*time.Second), os.ErrDeadlineExceeded, "a lost probe would end it after 2 s")
	require.NoError(t, unlockLoopback(ownNetNS))
	_, err := server.Write([]byte{1})
	require.NoError(t, err)
	require.NoError(t, readWithin(client, time.Minute))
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
