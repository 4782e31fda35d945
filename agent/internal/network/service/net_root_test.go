//go:build root

package service

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/network/follow"
	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/isolation"
)

func TestMain(m *testing.M) { isolation.Main(m, "service", nil) }

const patience = 20 * time.Second

// space is a network namespace.
type space struct {
	t  testing.TB
	ns netns.NsHandle
}

func onOwnThread(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread ends with the goroutine
		done <- f()
	}()
	return <-done
}

func openSpace(t testing.TB, open func() (netns.NsHandle, error)) space {
	s := space{t: t}
	require.NoError(t, onOwnThread(func() (err error) { s.ns, err = open(); return err }))
	t.Cleanup(func() { require.NoError(t, s.ns.Close()) })
	return s
}

func (s space) path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), int(s.ns)) }

func (s space) do(f func() error) error {
	return onOwnThread(func() error {
		if err := netns.Set(s.ns); err != nil {
			return err
		}
		return f()
	})
}

func (s space) ip(commands ...string) {
	cmd := exec.Command("ip", "-batch", "-")
	cmd.Stdin, cmd.Stderr = strings.NewReader(strings.Join(commands, "\n")+"\n"), os.Stderr
	require.NoError(s.t, s.do(cmd.Run))
}

// serve answers each TCP or UDP message with the name and the client's address.
func (s space) serve(name, address string) {
	var (
		tcp net.Listener
		udp net.PacketConn
	)
	require.NoError(s.t, s.do(func() (err error) { tcp, err = net.Listen("tcp4", address); return err }))
	require.NoError(s.t, s.do(func() (err error) { udp, err = net.ListenPacket("udp4", address); return err }))
	s.t.Cleanup(func() { _, _ = tcp.Close(), udp.Close() })
	answer := func(to net.Addr) []byte {
		return fmt.Appendf(nil, "%s %s", name, netip.MustParseAddrPort(to.String()).Addr())
	}
	go func() {
		for c, err := tcp.Accept(); err == nil; c, err = tcp.Accept() {
			go func() {
				defer c.Close()
				for _, err := c.Read([]byte{0}); err == nil; _, err = c.Read([]byte{0}) {
					_, _ = c.Write(answer(c.RemoteAddr()))
				}
			}()
		}
	}()
	go func() {
		for _, from, err := udp.ReadFrom([]byte{0}); err == nil; _, from, err = udp.ReadFrom([]byte{0}) {
			_, _ = udp.WriteTo(answer(from), from)
		}
	}()
}

// connect returns a function that sends a message, always on the same connection, and returns the answer or the error's text.
func (s space) connect(protocol, address string) func() string {
	var c net.Conn
	if err := s.do(func() (err error) { c, err = net.DialTimeout(protocol, address, patience); return err }); err != nil {
		return err.Error
	}
	s.t.Cleanup(func() { _ = c.Close() })
	return func() string {
		require.NoError(s.t, c.SetDeadline(time.Now().Add(patience)))
		if _, err := c.Write([]byte{0}); err != nil {
			return err.Error()
		}
		answer := make([]byte, 64)
		n, err := c.Read(answer)
		if err != nil {
			return err.Error()
		}
		return string(answer[:n])
	}
}

type host struct {
	space
	router *route.Router
	loop   *follow.Loop[Plan]
}

// network has the hosts ams and fra, which have no default route, and a client that reaches ams at 192.0.2.1.
type network struct {
	*mesh
	hosts   map[string]*host
	outside space
}

func newNetwork(t testing.TB) *network {
	ams, fra := openSpace(t, netns.New), openSpace(t, netns.New)
	n := &network{newMesh(t), map[string]*host{"ams": {space: ams}, "fra": {space: fra}}, openSpace(t, netns.New)}
	n.commit(state.RaiseFeatureLevel{Level: state.LevelWorkloads})
	ams.ip("link add wan up type veth peer name wan netns "+fra.path(), "addr add 10.77.0.1/24 dev wan", "link set lo up",
		"link add lan up type veth peer name lan netns "+n.outside.path(), "addr add 192.0.2.1/24 dev lan")
	fra.ip("link set wan up", "addr add 10.77.0.2/24 dev wan", "link set lo up")
	n.outside.ip("link set lan up", "addr add 192.0.2.9/24 dev lan", "route add default via 192.0.2.1")
	for name, h := range n.hosts {
		node, _ := n.View().Node(name)
		names := t.TempDir()
		router, err := route.Open(t.Context(), route.Config{Node: name, Underlay: node.Addr.Addr(), PodCIDR: n.View().PodCIDR(), NetNS: h.path(), NamesDir: names})
		require.NoError(t, err)
		t.Cleanup(func() {
			require.NoError(t, router.Teardown(context.Background()))
			require.NoError(t, router.Close())
			_ = unix.Unmount(names, unix.MNT_DETACH) // mounted only if the host had a pod
		})
		h.router, h.loop = router, New(n.config(name, int(h.ns)))
	}
	return n
}

// sync applies the state on both hosts.
func (n *network) sync() {
	for name, h := range n.hosts {
		require.NoError(n.t, routing.NewRouter(&routing.Devices{Router: h.router}, routing.Hooks{}).Apply(n.t.Context(), name, n.View()))
		require.NoError(n.t, h.router.AnchorsError())
		require.NoError(n.t, h.loop.Check(n.t.Context()))
	}
}

// run starts a pod, and returns its namespace and address.
func (n *network) run(name, node string, ready bool) (space, string) {
	addr := n.pod(name, node)
	n.ready(name, ready)
	n.sync()
	s := n.prepare(name, node)
	s.serve(name, ":8080")
	return s, addr.String()
}

func (n *network) prepare(name, node string) space {
	pod, _ := n.View().Pod(name)
	path, err := n.hosts[node].router.PreparePod(n.t.Context(), name, pod.Addrs(), false)
	require.NoError(n.t, err)
	return openSpace(n.t, func() (netns.NsHandle, error) { return netns.GetFromPath(path) })
}
