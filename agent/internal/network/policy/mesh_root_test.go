//go:build root

package policy

import (
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/network/catalog"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
)

const (
	patience = time.Minute
	// briefly is how long a test waits for what must not happen. The kernel forwards between namespaces within the sender's call.
	briefly = 20 * time.Millisecond
)

// A place is a network namespace that echoes TCP and UDP on the ports 53, 80 and 40000.
type place struct {
	t     *testing.T
	path  string
	ns    netns.NsHandle
	addrs []netip.Addr
	udp   net.PacketConn // on port 40000
	heard sync.Map       // the datagrams that have arrived
}

func newNamespace(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "net")
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	agenttest.Run(t, "unshare", "--net="+path, "ip", "link", "set", "lo", "up")
	t.Cleanup(func() { require.NoError(t, unix.Unmount(path, unix.MNT_DETACH)) })
	return path
}

func newPlace(t *testing.T, path string, addrs ...netip.Addr) *place {
	ns, err := netns.GetFromPath(path)
	require.NoError(t, err)
	t.Cleanup(func() { ns.Close() })
	p := &place{t: t, path: path, ns: ns, addrs: addrs}
	for _, port := range []string{":53", ":80", ":40000"} {
		require.NoError(t, p.inside(func() error { return p.echo(port) }))
	}
	return p
}

func (p *place) inside(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with the goroutine
		if err := netns.Set(p.ns); err != nil {
			done <- err
			return
		}
		done <- f()
	}()
	return <-done
}

func (p *place) run(format string, args ...any) {
	p.t.Helper()
	out, err := exec.Command("nsenter", "--net="+p.path, "sh", "-ec", fmt.Sprintf(format, args...)).CombinedOutput()
	require.NoError(p.t, err, "%s", out)
}

func (p *place) echo(port string) error {
	tcp, err := net.Listen("tcp", port)
	if err != nil {
		return err
	}
	p.t.Cleanup(func() { tcp.Close() })
	go func() {
		for c, err := tcp.Accept(); err == nil; c, err = tcp.Accept() {
			go func() { defer c.Close(); io.Copy(c, struct{ io.Reader }{c}) }()
		}
	}()
	udp, err := net.ListenPacket("udp", port)
	if err != nil {
		return err
	}
	p.udp = udp
	p.t.Cleanup(func() { udp.Close() })
	go func() {
		b := make([]byte, 64)
		for size, from, err := udp.ReadFrom(b); err == nil; size, from, err = udp.ReadFrom(b) {
			p.heard.Store(string(b[:size]), true)
			udp.WriteTo(b[:size], from)
		}
	}()
	return nil
}

func (p *place) hasHeard(text string) bool { _, ok := p.heard.Load(text); return ok }

func (p *place) dial(d net.Dialer, network string, addr netip.Addr, port uint16) (c net.Conn, err error) {
	err = p.inside(func() (err error) { c, err = d.Dial(network, netip.AddrPortFrom(addr, port).String()); return err })
	if err == nil {
		p.t.Cleanup(func() { c.Close() })
	}
	return c, err
}

func (p *place) connect(network string, addr netip.Addr, port uint16) net.Conn {
	p.t.Helper()
	c, err := p.dial(net.Dialer{Timeout: patience}, network, addr, port)
	require.NoError(p.t, err)
	return c
}

func ask(c net.Conn, text string, timeout time.Duration) error {
	if _, err := io.WriteString(c, text); err != nil {
		return err
	}
	if err := c.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	_, err := io.ReadFull(c, make([]byte, len(text)))
	return err
}

// reaches requires answers from each address, over TCP and UDP.
func (p *place) reaches(port uint16, addrs ...netip.Addr) {
	p.t.Helper()
	for _, addr := range addrs {
		for _, network := range []string{"tcp", "udp"} {
			require.NoError(p.t, ask(p.connect(network, addr, port), "hello", patience))
		}
	}
}

// misses requires that nothing arrives at a server, through its own addresses unless others are given.
func (p *place) misses(server *place, port uint16, addrs ...netip.Addr) {
	p.t.Helper()
	if addrs == nil {
		addrs = server.addrs
	}
	for _, addr := range addrs {
		text := rand.Text()
		require.Error(p.t, ask(p.connect("udp", addr, port), text, briefly), addr)
		_, err := p.dial(net.Dialer{Timeout: briefly}, "tcp", addr, port)
		require.ErrorContains(p.t, err, "timeout", addr)
		require.False(p.t, server.hasHeard(text), addr)
	}
}

type testNode struct {
	*place
	router   *route.Router
	enforcer *Enforcer
}

// testMesh has the nodes ams, fra and nyc, which is a gateway. The outside routes the pod network to nyc.
type testMesh struct {
	*agenttest.Instant
	t       *testing.T
	outside *place
	nodes   map[string]testNode
}

func newMesh(t *testing.T) *testMesh {
	m := &testMesh{Instant: &agenttest.Instant{Machine: state.New()}, t: t, nodes: map[string]testNode{}}
	m.must(state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16"), PodCIDR6: netip.MustParsePrefix("fd00:10:88::/64")})
	m.outside = newPlace(t, newNamespace(t), netip.MustParseAddr("10.77.0.1"))
	m.outside.run("echo 1 >/proc/sys/net/ipv4/ip_forward; ip address add 10.77.0.1 dev lo")
	for i, name := range []string{"ams", "fra", "nyc"} {
		addr, names := netip.AddrFrom4([4]byte{10, 77, byte(i + 1), 1}), t.TempDir()
		m.must(state.RegisterNode{Node: state.Node{
			Name: name, Site: name, Addr: netip.AddrPortFrom(addr, 7400), Version: state.VersionWithLevel("v1", state.LevelNetwork),
		}})
		host := newPlace(t, newNamespace(t), addr, route.NodeAddr(m.View().PodCIDR6().Addr(), addr))
		m.outside.run("ip link add %[1]s up type veth peer wan netns %[2]s; ip route add %[3]s dev %[1]s", name, host.path, addr)
		host.run("ip link set wan up; ip address add %s dev wan; ip route add default via 10.77.0.1 dev wan onlink", addr)
		router, err := route.Open(t.Context(), route.Config{
			Node: name, Underlay: addr, PodCIDR: m.View().PodCIDR(), NetNS: host.path, NamesDir: names, Gateway: name == "nyc",
		})
		require.NoError(t, err)
		t.Cleanup(func() { router.Close(); unix.Unmount(names, unix.MNT_DETACH) })
		m.nodes[name] = testNode{host, router, New(Config{Node: name, State: m, Catalog: &catalog.Cache{}, Resolvers: host.addrs, NetNS: int(host.ns)})}
	}
	m.outside.run("ip route add 10.88.0.0/16 via 10.77.3.1 dev nyc onlink")
	m.must(state.RaiseFeatureLevel{Level: state.LevelNetwork})
	return m
}

func (m *testMesh) must(c state.Command) {
	m.t.Helper()
	r, err := m.Propose(m.t.Context(), c)
	require.NoError(m.t, err)
	require.True(m.t, r.OK, r.Reason)
}

// start creates a pod with the label app=name. The pod db has the host port 40001. Only the pod's own node updates its table.
func (m *testMesh) start(name, node string) *place {
	m.must(state.CreatePod{
		Name: name, UID: name, Node: node, Manifest: fmt.Appendf(nil, `{"metadata":{"labels":{"app":%q}}}`, name),
		Containers: []state.Container{{Name: "main", Layers: []state.Digest{state.Digest("sha256:" + strings.Repeat("a", 64))}}},
	})
	d := route.Desired{PodCIDR6: m.View().PodCIDR6()}
	for name, n := range m.nodes {
		d.Peers = append(d.Peers, route.Peer{Node: name, Underlay: n.addrs[0]})
	}
	ports := map[string][]route.HostPort{"db": {{Port: 40001, To: 40000, Protocol: unix.IPPROTO_TCP}, {Port: 40001, To: 40000, Protocol: unix.IPPROTO_UDP}}}
	for _, p := range m.View().Pods() {
		for _, addr := range p.Addrs() {
			d.Pods = append(d.Pods, route.Pod{UID: p.UID, Addr: addr, Node: p.Node, HostPorts: ports[p.Name]})
		}
	}
	for _, n := range m.nodes {
		require.NoError(m.t, n.router.Set(m.t.Context(), d))
	}
	return m.prepare(name, node, false)
}

func (m *testMesh) prepare(name, node string, hold bool) *place {
	pod, _ := m.View().Pod(name)
	require.NoError(m.t, m.nodes[node].enforcer.BeforePod(m.t.Context(), pod))
	path, err := m.nodes[node].router.PreparePod(m.t.Context(), pod.UID, pod.Addrs(), hold)
	require.NoError(m.t, err)
	return newPlace(m.t, path, pod.Addrs()...)
}

// put stores a policy, and apply also enforces it on all nodes.
func (m *testMesh) put(name, spec string) {
	m.must(state.ChangeObjects{Put: []state.Object{policyOf(m.t, name, spec)}})
}

func (m *testMesh) apply(name, spec string) {
	m.put(name, spec)
	m.check()
}

func (m *testMesh) check() {
	for _, n := range m.nodes {
		require.NoError(m.t, n.enforcer.Check(m.t.Context()))
	}
}
