//go:build root

package traffic

import (
	"context"
	"fmt"
	"io"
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

	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/isolation"
)

func TestMain(m *testing.M) { isolation.Main(m, "traffic", nil) }

const responseTimeout = 20 * time.Second

// space is a network namespace.
type space struct {
	t  *testing.T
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

func openSpace(t *testing.T, open func() (netns.NsHandle, error)) space {
	s := space{t: t}
	require.NoError(t, onOwnThread(func() (err error) { s.ns, err = open(); return err }))
	t.Cleanup(func() { require.NoError(t, s.ns.Close()) })
	return s
}

func (s space) path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), int(s.ns)) }

func (s space) do(f func() error) {
	s.t.Helper()
	require.NoError(s.t, onOwnThread(func() error {
		if err := netns.Set(s.ns); err != nil {
			return err
		}
		return f()
	}))
}

func (s space) sh(script string) {
	s.t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Stderr = os.Stderr
	s.do(cmd.Run)
}

// The sizes of a question and its answer in IPv4, with their headers.
const question, answer = 128, 1028

// ask sends one datagram to an address that leads to server, and waits for the answer.
func (s space) ask(server space, address string) {
	s.t.Helper()
	var listener net.PacketConn
	var c net.Conn
	network := "udp4"
	if strings.Contains(address, ":") {
		network = "udp6"
	}
	server.do(func() (err error) { listener, err = net.ListenPacket(network, ":7"); return err })
	defer listener.Close()
	go func() {
		if _, from, err := listener.ReadFrom(make([]byte, question)); err == nil {
			_, _ = listener.WriteTo(make([]byte, answer-28), from)
		}
	}()
	s.do(func() (err error) { c, err = net.Dial(network, net.JoinHostPort(address, "7")); return err })
	defer c.Close()
	require.NoError(s.t, c.SetDeadline(time.Now().Add(responseTimeout)))
	_, err := c.Write(make([]byte, question-28))
	require.NoError(s.t, err)
	_, err = c.Read(make([]byte, answer))
	require.NoError(s.t, err)
}

// mesh has the pods web and cache on ams, db on fra, and an outside client that routes through ams. fra answers it directly.
type mesh struct {
	t      *testing.T
	view   state.View
	at     map[string]space
	meters map[string]*Meter
	now    time.Time
}

func newMesh(t *testing.T) *mesh {
	ams, fra, outside := openSpace(t, netns.New), openSpace(t, netns.New), openSpace(t, netns.New)
	for _, s := range []space{ams, fra, outside} {
		s.sh("ip link set lo up; for c in all default; do echo 0 > /proc/sys/net/ipv4/conf/$c/rp_filter; done")
	}
	ams.sh("ip link add wan up type veth peer name wan netns " + fra.path() + "; ip addr add 10.77.0.1/24 dev wan\n" +
		"ip link add lan up type veth peer name lan netns " + outside.path() + "; ip addr add 192.0.2.1/24 dev lan")
	fra.sh("ip link set wan up; ip addr add 10.77.0.2/24 dev wan\n" +
		"ip link add back up type veth peer name back netns " + outside.path() + "; ip route add 192.0.2.9 dev back")
	outside.sh("ip link set lan up; ip link set back up; ip addr add 192.0.2.9/24 dev lan; ip route add default via 192.0.2.1")

	machine := state.New()
	apply := func(c state.Command) { r := machine.Apply(c); require.True(t, r.OK, r.Reason) }
	apply(state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16"), PodCIDR6: netip.MustParsePrefix("fd00:88::/64")})
	desired := route.Desired{PodCIDR6: machine.View().PodCIDR6(), Services: []netip.Prefix{netip.MustParsePrefix("10.89.0.0/16")}, Tracking: true}
	for i, name := range []string{"ams", "fra"} {
		addr := netip.AddrFrom4([4]byte{10, 77, 0, byte(i + 1)})
		apply(state.RegisterNode{Node: state.Node{Name: name, Site: name, Addr: netip.AddrPortFrom(addr, 7400)}})
		desired.Peers = append(desired.Peers, route.Peer{Node: name, Underlay: addr})
	}
	for name, node := range map[string]string{"web": "ams", "cache": "ams", "db": "fra"} {
		apply(state.CreatePod{
			Name: name, UID: name, Manifest: []byte(`{}`), Node: node,
			Containers: []state.Container{{Name: "main", Layers: []state.Digest{state.Digest("sha256:" + strings.Repeat("a", 64))}}},
		})
		p, _ := machine.View().Pod(name)
		desired.Pods = append(desired.Pods, route.Pod{UID: name, Addr: p.Addr, Node: node}, route.Pod{UID: name, Addr: p.Addr6, Node: node})
	}
	m := &mesh{t: t, view: machine.View(), at: map[string]space{"ams": ams, "fra": fra, "outside": outside}, meters: map[string]*Meter{}}
	for _, peer := range desired.Peers {
		m.startHost(peer, desired)
	}
	m.counted()
	return m
}

func (m *mesh) startHost(self route.Peer, desired route.Desired) {
	t, host, names := m.t, m.at[self.Node], m.t.TempDir()
	router, err := route.Open(t.Context(), route.Config{
		Node: self.Node, Underlay: self.Underlay, PodCIDR: m.view.PodCIDR(), NetNS: host.path(), NamesDir: names,
	})
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, router.Teardown(context.Background()))
		require.NoError(t, router.Close())
		require.NoError(t, unix.Unmount(names, unix.MNT_DETACH))
	})
	require.NoError(t, router.Set(t.Context(), desired))
	for _, p := range m.view.PodsAt(self.Node) {
		path, err := router.PreparePod(t.Context(), p.UID, p.Addrs(), false)
		require.NoError(t, err)
		m.at[p.Name] = openSpace(t, func() (netns.NsHandle, error) { return netns.GetFromPath(path) })
	}
	m.meters[self.Node] = &Meter{Node: self.Node, Window: time.Second, netns: int(host.ns)}
}

func (m *mesh) pod(name string) state.Pod { p, _ := m.view.Pod(name); return p }

// counted returns the bytes since its last call, by "NODE: FROM>TO". Like a survey, it ignores addresses that no pod has.
func (m *mesh) counted() map[string]int {
	names := map[netip.Addr]string{{}: "clients"}
	for _, p := range m.view.Pods() {
		names[p.Addr], names[p.Addr6] = p.Name, p.Name
	}
	m.now = m.now.Add(time.Second)
	all := map[string]int{}
	for node, meter := range m.meters {
		require.NoError(m.t, meter.Sample(m.view, m.view.PodsAt(node), m.now))
		for f, c := range meter.Rates() {
			if names[f.From] != "" && names[f.To] != "" {
				all[node+": "+names[f.From]+">"+names[f.To]] += int(c.Bytes)
			}
		}
	}
	return all
}

func TestEachPacketIsCountedOnce(t *testing.T) {
	m := newMesh(t)
	web, db := m.pod("web"), m.pod("db")
	const service = "10.89.0.1"
	m.at["ams"].sh(`nft 'table ip service {
		chain in { type nat hook prerouting priority dstnat + 1; ip daddr ` + service + ` dnat to ` + db.Addr.String() + `; }
		chain out { type nat hook postrouting priority srcnat - 2; ct status dnat ip saddr 192.0.2.9 snat to 10.77.0.1; }
	}'`)
	type bytes = map[string]int
	for _, c := range []struct {
		why, from, to, address string
		want                   bytes
	}{
		{"between nodes", "web", "db", db.Addr.String(), bytes{"ams: web>db": question, "fra: db>web": answer}},
		{"on one node", "cache", "web", web.Addr.String(), bytes{"ams: cache>web": question, "ams: web>cache": answer}},
		{"over IPv6", "web", "db", db.Addr6.String(), bytes{"ams: web>db": question + 20, "fra: db>web": answer + 20}},
		{"through a Service", "web", "db", service, bytes{"ams: web>db": question, "fra: db>web": answer}},
		{"a client of a local pod", "outside", "web", web.Addr.String(), bytes{"ams: clients>web": question + answer}},
		{"a client of a Service", "outside", "db", service, bytes{"ams: clients>db": question + answer}},
		{"a reply that leaves at another node", "outside", "db", db.Addr.String(), bytes{"ams: clients>db": question}},
		{"a node's process", "fra", "web", web.Addr.String(), bytes{"fra: clients>web": question + answer}},
		{"a node's process over IPv6", "fra", "web", web.Addr6.String(), bytes{"fra: clients>web": question + answer + 40}},
		{"a pod that calls the outside", "web", "outside", "192.0.2.9", bytes{}},
	} {
		m.at[c.from].ask(m.at[c.to], c.address)
		require.Equal(t, c.want, m.counted(), c.why)
	}
}

func TestProbesAreNoClients(t *testing.T) {
	m := newMesh(t)
	addr := m.pod("web").Addr.String()
	m.at["ams"].ask(m.at["web"], addr) // so that replies to this node count
	require.NotEmpty(t, m.counted())
	var listener net.Listener
	m.at["web"].do(func() (err error) { listener, err = net.Listen("tcp4", ":80"); return err })
	defer listener.Close()
	go func() {
		for c, err := listener.Accept(); err == nil; c, err = listener.Accept() {
			_ = c.Close()
		}
	}()
	for _, dialer := range []net.Dialer{{Control: MarkProbe}, {}} {
		var c net.Conn
		m.at["ams"].do(func() (err error) { c, err = dialer.Dial("tcp", addr+":80"); return err })
		_, err := io.ReadAll(c)
		require.NoError(t, err)
		require.NoError(t, c.Close())
		require.Equal(t, dialer.Control == nil, len(m.counted()) > 0)
	}
}

func TestCountingSurvivesAFirewallReload(t *testing.T) {
	m := newMesh(t)
	for _, reload := range []string{
		"nft delete table inet " + Table,
		`saved=$(nft list table inet ` + Table + `); nft delete table inet ` + Table + `; echo "$saved" | nft -f -`,
	} {
		m.at["ams"].sh(reload)
		m.counted()
		m.at["web"].ask(m.at["db"], m.pod("db").Addr.String())
		require.Equal(t, question, m.counted()["ams: web>db"], reload)
	}
}

func TestKubernetesNodeSeesBothDirectionsButNotOtherNodesClients(t *testing.T) {
	m := newMesh(t)
	web, db, ams := m.pod("web").Addr, m.pod("db").Addr, int(m.at["ams"].ns)
	l := layout{networks: []netip.Prefix{m.view.PodCIDR()}, kubernetes: true, nodes: []netip.Addr{netip.MustParseAddr("192.0.2.9")}}
	_, err := install(ams, l, time.Minute)
	require.NoError(t, err)
	m.at["web"].ask(m.at["db"], db.String())
	m.at["outside"].ask(m.at["web"], web.String())
	counts, err := read(ams)
	require.NoError(t, err)
	require.Equal(t, Counts{{web, db}: {question, 1}, {db, web}: {answer, 1}}, counts)
}
