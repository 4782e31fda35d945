//go:build hosts

package hosts

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
)

// gateway is the address of the control plane, the administrator and the outside clients.
const gateway = "10.77.0.254"

// network is a bridge in a namespace with no way out. The namespace has no name, so it ends with the test.
type network struct{ ns netns.NsHandle }

func newNetwork(t *testing.T) network {
	t.Helper()
	var n network
	require.NoError(t, onOwnThread(func() (err error) { n.ns, err = netns.New(); return err }))
	t.Cleanup(func() { n.ns.Close() })
	n.configure(t, "ip link set lo up; ip link add br0 up address 52:54:00:00:01:fe type bridge; ip address add "+gateway+"/24 dev br0")
	return n
}

// onOwnThread lets do change its network namespace.
func onOwnThread(do func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		home, err := netns.Get()
		if err == nil {
			err = do()
			if netns.Set(home) == nil { // otherwise the runtime ends the thread
				runtime.UnlockOSThread()
			}
			home.Close()
		}
		done <- err
	}()
	return <-done
}

func (n network) inside(do func() error) error {
	return onOwnThread(func() error {
		if err := netns.Set(n.ns); err != nil {
			return err
		}
		return do()
	})
}

func (n network) command(ctx context.Context, argv ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "nsenter", append([]string{fmt.Sprintf("--net=/proc/%d/fd/%d", os.Getpid(), n.ns)}, argv...)...)
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"} // without the user's proxies and clusters
	return cmd
}

func (n network) configure(t *testing.T, script string) {
	t.Helper()
	out, err := n.command(t.Context(), "sh", "-ec", script).CombinedOutput()
	require.NoError(t, err, "%s", out)
}

// addPort returns a new port of the bridge.
func (n network) addPort(t *testing.T, name string) *os.File {
	t.Helper()
	tap := &netlink.Tuntap{
		LinkAttrs: netlink.LinkAttrs{Name: name}, Mode: netlink.TUNTAP_MODE_TAP, Flags: netlink.TUNTAP_NO_PI | netlink.TUNTAP_VNET_HDR, Queues: 1,
	}
	require.NoError(t, n.inside(func() error { return netlink.LinkAdd(tap) }))
	t.Cleanup(func() { tap.Fds[0].Close() })
	n.configure(t, "ip link set "+name+" master br0 up")
	return tap.Fds[0]
}

func (n network) dial(ctx context.Context, protocol, address string) (conn net.Conn, err error) {
	err = n.inside(func() error {
		conn, err = new(net.Dialer).DialContext(ctx, protocol, address)
		return err
	})
	return conn, err
}
