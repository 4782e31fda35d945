//go:build root

package routing

import (
	"context"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/route"
)

func TestALargeMeshChecksItsRoutesWhenTheKernelAnnouncesAChange(t *testing.T) {
	runtime.LockOSThread() // the thread and its namespace end with the test
	require.NoError(t, unix.Unshare(unix.CLONE_NEWNET))
	var c routeChecks
	stop, err := c.listen()
	require.NoError(t, err)
	defer stop()
	checks := func(peers int) (n int) {
		for range 3 {
			d := route.Desired{Peers: make([]route.Peer, peers)}
			require.NoError(t, c.set(t.Context(), d, func(context.Context, route.Desired) error { n++; return nil }))
		}
		return n
	}
	require.Equal(t, 3, checks(5))
	require.Equal(t, 1, checks(1000))
	require.Zero(t, checks(1000))

	lo, err := netlink.LinkByName("lo")
	require.NoError(t, err)
	address, err := netlink.ParseAddr("192.0.2.1/32")
	require.NoError(t, err)
	require.NoError(t, netlink.AddrAdd(lo, address))
	require.Equal(t, 1, checks(1000))
	c.forget()
	require.Equal(t, 1, checks(1000))
}
