//go:build root

package sockets

import (
	"runtime"
	"testing"

	"github.com/google/nftables"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestTheLoopbackLockComesAndGoes(t *testing.T) {
	runtime.LockOSThread() // never unlocked: the thread and its namespace end with the test
	require.NoError(t, unix.Unshare(unix.CLONE_NEWNET))
	const netNS = "/proc/thread-self/ns/net"
	var conn nftables.Conn
	require.NoError(t, lockLoopback(netNS))
	rules, err := conn.GetRules(&nftables.Table{Name: lockTable, Family: nftables.TableFamilyINet}, &nftables.Chain{Name: "output"})
	require.NoError(t, err)
	require.Len(t, rules, 1)
	require.NoError(t, unlockLoopback(netNS))
	require.NoError(t, unlockLoopback(netNS), "it is idempotent")
	tables, err := conn.ListTables()
	require.NoError(t, err)
	require.Empty(t, tables)
}
