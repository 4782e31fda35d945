//go:build root

package routing

import (
	"context"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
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

	after := func(command string) int {
		words := strings.Fields(command)
		out, err := exec.CommandContext(t.Context(), words[0], words[1:]...).CombinedOutput()
		require.NoError(t, err, "%s", out)
		return checks(1000)
	}
	for _, command := range []string{
		"ip address add 192.0.2.1/32 dev lo",
		"ip link add vx type vxlan id 1 dstport 4789",
		"ip neighbour add 192.0.2.2 lladdr 02:00:00:00:00:01 dev vx",
		"ip neighbour del 192.0.2.2 dev vx",
		"bridge fdb add 02:00:00:00:00:01 dev vx dst 192.0.2.3",
		"bridge fdb del 02:00:00:00:00:01 dev vx",
		"nft add table drover-clients { chain c { accept; }; }",
		"nft flush chain drover-clients c",
	} {
		require.Equal(t, 1, after(command), command)
	}
	require.Zero(t, after("nft add table firewall"))
	c.forget()
	require.Equal(t, 1, checks(1000))
}
