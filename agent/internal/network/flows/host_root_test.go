//go:build root

package flows

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/agent/internal/sys/conntrack"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
)

// Addresses of the namespace that stands for the world outside, and of a Service that leads to the pod "server".
const public, private, clusterIP = "198.51.100.7", "10.77.0.1", "10.87.0.1"

// hosts are plain hosts on one Ethernet. Their pods use UDP, whose sockets need no dump: the target binds the same port.
type hosts struct {
	t       *testing.T
	wan     namespace
	nodes   map[string]*testNode
	pods    map[string]*hostPod
	desired route.Desired
}

type hostPod struct {
	state.Pod
	socket
	netns namespace
}

type socket struct {
	t    *testing.T
	conn *net.UDPConn
}

func (n namespace) bind(address string) socket {
	s := socket{t: n.t}
	n.inside(func() (err error) {
		s.conn, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.MustParseAddrPort(address)))
		return err
	})
	n.t.Cleanup(func() { s.conn.Close() })
	return s
}

func (s socket) send(to string) {
	s.t.Helper()
	_, err := s.conn.WriteToUDPAddrPort([]byte("x"), netip.MustParseAddrPort(to))
	require.NoError(s.t, err)
}

// expect requires that the next datagram has this source.
func (s socket) expect(source string) {
	s.t.Helper()
	require.NoError(s.t, s.conn.SetDeadline(time.Now().Add(10*time.Second)))
	_, from, err := s.conn.ReadFromUDPAddrPort(make([]byte, 1))
	require.NoError(s.t, err)
	require.Equal(s.t, source, netip.AddrPortFrom(from.Addr().Unmap(), from.Port()).String())
}

// ask sends a datagram to address, where peer sees it come from seenAs and answers.
func (s socket) ask(address string, peer socket, seenAs string) {
	s.t.Helper()
	s.send(address)
	peer.expect(seenAs)
	peer.send(seenAs)
	s.expect(address)
}

func (p *hostPod) address() string { return p.Addr.String() + ":4000" }

func newHosts(t *testing.T, ethernet bool) *hosts {
	t.Parallel()
	mesh := hostMesh(t)
	v := mesh.View()
	h := &hosts{t, newNamespace(t), map[string]*testNode{}, map[string]*hostPod{}, route.Desired{
		PodCIDR6: v.PodCIDR6(), Masquerade: true, NoMasquerade: v.Network().NoMasquerade,
	}}
	h.wan.run("ip link add lan address 2:0:0:0:0:1 up type bridge; ip address add %s/16 dev lan; ip address add %s dev lo; ip route add 10.88.0.0/16 via 10.77.1.1", private, public)
	for _, described := range v.Nodes() {
		name, addr, n, names := described.Name, described.Addr.Addr(), &testNode{namespace: newNamespace(t)}, t.TempDir()
		h.wan.run("ip link add %s master lan up type veth peer wan netns %s", name, n.path)
		server, _ := v.Pod("server")
		n.run(`ip link set wan up; ip address add %s/16 dev wan; ip route add default via %s
			nft 'table ip services { chain in { type nat hook prerouting priority dstnat; ip daddr %s udp dport 80 dnat to %s:4000; }; }'`, addr, private, clusterIP, server.Addr)
		var err error
		n.router, err = route.Open(t.Context(), route.Config{Node: name, Underlay: addr, PodCIDR: v.PodCIDR(), Ethernet: ethernet, NetNS: n.path, NamesDir: names})
		require.NoError(t, err)
		n.conns = &Carrier{Node: name, Router: &routing.Router{Router: n.router}, State: mesh}
		n.inside(func() (err error) { n.conns.Table, err = conntrack.Open(0); return err })
		t.Cleanup(func() {
			require.NoError(t, errors.Join(n.router.Teardown(context.Background()), n.router.Close(), n.conns.Table.Close()))
			_ = unix.Unmount(names, unix.MNT_DETACH)
			n.run("! nft list tables | grep drover")
		})
		h.nodes[name], h.desired.Peers = n, append(h.desired.Peers, route.Peer{Node: name, Underlay: addr})
	}
	h.set()
	for _, p := range v.Pods() {
		h.pods[p.Name] = &hostPod{Pod: p}
		h.prepare(h.pods[p.Name], p.Node, false)
	}
	h.set()
	return h
}

func (h *hosts) set() {
	h.desired.Pods = nil
	for _, p := range h.pods {
		for _, addr := range p.Addrs() {
			h.desired.Pods = append(h.desired.Pods, route.Pod{UID: p.UID, Addr: addr, Node: p.Node})
		}
	}
	server := slices.IndexFunc(h.desired.Pods, func(p route.Pod) bool { return p.Addr == h.pods["server"].Addr })
	if server >= 0 {
		h.desired.Pods[server].HostPorts = []route.HostPort{{Port: 30000, To: 4000, Protocol: unix.IPPROTO_UDP}}
	}
	for _, n := range h.nodes {
		require.NoError(h.t, n.router.Set(h.t.Context(), h.desired))
	}
}

func (h *hosts) prepare(p *hostPod, node string, hold bool) {
	path, err := h.nodes[node].router.PreparePod(h.t.Context(), p.UID, p.Addrs(), hold)
	require.NoError(h.t, err)
	p.netns = namespace{h.t, path}
	p.socket = p.netns.bind("[::]:4000")
}

// move takes the steps of a move. It calls reach after each one from the diversion on. The target holds no packets, so that reach
// sees at once what the pod would get.
func (h *hosts) move(p *hostPod, to string, commit bool, reach func()) {
	t, source, target, before, dir := h.t, h.nodes[p.Node], h.nodes[to], *p, h.t.TempDir()
	t.Logf("%s moves from %s to %s; commit: %v", p.Name, p.Node, to, commit)
	h.prepare(p, to, false)
	require.NoError(t, target.conns.Expect(p.Pod))
	cutover, err := source.router.Cutover(p.UID, to)
	require.NoError(t, err)
	require.NoError(t, cutover.Divert())
	reach()
	_, err = source.conns.Save(t.Context(), migrate.Plan{Pod: p.Pod, Source: p.Node, Target: to}, dir)
	require.NoError(t, err)
	for range 2 {
		require.NoError(t, target.conns.ImageArrived(migrate.Plan{Pod: p.Pod}, imageName, filepath.Join(dir, imageName)))
		require.NoError(t, target.conns.Load(p.Pod, dir))
		reach()
	}
	if p.Node = to; !commit {
		*p, source = before, target
		require.NoError(t, cutover.Undivert())
	}
	h.set()
	reach()
	require.NoError(t, errors.Join(source.router.RemovePod(t.Context(), p.UID), source.conns.Forget(t.Context(), p.Pod)))
	if commit {
		require.NoError(t, target.conns.Arrived(p.Pod))
	}
	reach()
}

func TestAnOutgoingConnectionKeepsItsNode(t *testing.T) {
	for overlay, ethernet := range map[string]bool{"vxlan": false, "routed": true} {
		t.Run(overlay, func(t *testing.T) {
			h := newHosts(t, ethernet)
			p := h.pods["client"]
			internet, intranet, visitor := h.wan.bind(public+":80"), h.wan.bind(private+":80"), h.wan.bind(public+":81")
			p.ask(public+":80", internet, "10.77.1.1:4000")
			visitor.ask(p.address(), p.socket, public+":81")
			for i, step := range []struct {
				to     string
				commit bool
			}{{"fra", true}, {"ams", false}, {"nyc", true}, {"ams", true}} {
				h.move(p, step.to, step.commit, func() { internet.send("10.77.1.1:4000"); p.expect(public + ":80") })
				p.ask(public+":80", internet, "10.77.1.1:4000")
				p.ask(private+":80", intranet, p.address())
				p.ask(public+":81", visitor, p.address())
				here, _ := h.nodes[p.Node].conns.State.View().Node(p.Node)
				other := fmt.Sprint(public, ":", 90+i)
				p.ask(other, h.wan.bind(other), here.Addr.Addr().String()+":4000")
			}
			for name, n := range h.nodes {
				left, err := n.conns.Table.All()
				require.NoError(t, err)
				for _, f := range left {
					require.False(t, f.Passive || name != "ams" && f.Mark != 0, "%s has kept %+v", name, f)
				}
			}
		})
	}
}

// The client enters at ams, while the pod is there and while it is not.
func TestAClientThatKeepsItsAddressOutlivesMoves(t *testing.T) {
	for overlay, ethernet := range map[string]bool{"vxlan": false, "routed": true} {
		t.Run(overlay, func(t *testing.T) {
			const entry = "10.77.1.1:30080"
			h := newHosts(t, ethernet)
			p, clients := h.pods["server"], map[string]socket{}
			h.nodes["ams"].run("nft add rule ip services in udp dport 30080 ct mark set %d dnat to %s", conntrack.KeptClient, p.address())
			for i, step := range []struct {
				to     string
				commit bool
			}{{"fra", false}, {"fra", true}, {"nyc", true}, {"ams", false}, {"ams", true}, {"nyc", true}} {
				address := fmt.Sprint(public, ":", 90+i)
				clients[address] = h.wan.bind(address)
				clients[address].ask(entry, p.socket, address)
				h.move(p, step.to, step.commit, func() { clients[address].send(entry); p.expect(address) })
				for address, client := range clients { // the older ones were silent during the move
					p.ask(address, client, entry)
				}
			}
			anchored, err := h.nodes["ams"].conns.Anchored()
			require.NoError(t, err)
			require.Len(t, anchored, 1)
			require.EqualValues(t, len(clients), anchored[0].Incoming)
		})
	}
}

func TestAServiceConnectionOutlivesMovesOfBothEnds(t *testing.T) {
	h := newHosts(t, false)
	client, server := h.pods["client"], h.pods["server"]
	client.ask(clusterIP+":80", server.socket, client.address())
	client6, server6 := netip.AddrPortFrom(client.Addr6, 4000), netip.AddrPortFrom(server.Addr6, 4000)
	client.ask(server6.String(), server.socket, client6.String())
	for _, n := range h.nodes {
		n.run("nft flush table ip services") // only the entry leads to the server now
	}
	reach := map[*hostPod]func(){
		client: func() { server.send(client.address()); client.expect(clusterIP + ":80") },
		server: func() { client.send(clusterIP + ":80"); server.expect(client.address()) },
	}
	for _, step := range []struct {
		pod    *hostPod
		to     string
		commit bool
	}{{server, "fra", true}, {server, "ams", true}, {client, "fra", true}, {server, "fra", true}, {server, "nyc", true}, {client, "nyc", false}, {client, "nyc", true}} {
		h.move(step.pod, step.to, step.commit, reach[step.pod])
		client.ask(clusterIP+":80", server.socket, client.address())
	}
	plain, err := h.nodes["nyc"].conns.Table.Of(server.Addr6)
	require.NoError(t, err)
	require.Len(t, plain, 1)
	require.Equal(t, conntrack.Tuple{Src: client6, Dst: server6}, plain[0].Orig, "a policy needs to know who asked")
}

func TestAnAnchorThatIsDrainedRebootedAndRemoved(t *testing.T) {
	h := newHosts(t, false)
	p, ams, fra, internet := h.pods["client"], h.nodes["ams"].conns, h.nodes["fra"].conns, h.wan.bind(public+":81")
	h.wan.echo()
	h.wan.run("ip route del 10.88.0.0/16")
	p.ask(public+":81", internet, "10.77.1.1:4000")
	internet.ask("10.77.1.1:30000", h.pods["server"].socket, "10.77.1.1:81")
	h.move(p, "fra", true, func() {})
	anchored, err := ams.Anchored()
	require.NoError(t, err)
	require.Equal(t, []api.AnchoredPod{
		{Pod: "client", Outgoing: 1, Peers: []string{public + ":81"}}, {Pod: "server", Incoming: 1, Peers: []string{public + ":81"}},
	}, anchored)

	lost, err := ams.Table.Of(p.Addr)
	require.NoError(t, err)
	require.NoError(t, ams.Table.Delete(lost[0]))
	p.ask(public+":81", internet, "10.77.1.1:4000")

	var conn net.Conn
	p.netns.inside(func() (err error) { conn, err = net.DialTimeout("tcp", public+":80", 10*time.Second); return err })
	defer conn.Close()
	warnings, err := fra.Warnings(p.Pod)
	require.NoError(t, err)
	require.Len(t, warnings, 1)
	require.Contains(t, warnings[0], "1 of the pod's TCP connections will keep passing through node fra")
	local := conn.LocalAddr().String()
	require.NoError(t, fra.load(fra.around(p.Pod), image(viaAms, local, public+":80", public+":80", local)))

	h.desired.Peers = h.desired.Peers[1:]
	h.set()
	p.ask(public+":81", internet, "10.77.2.1:4000")
	require.NoError(t, conn.SetDeadline(time.Now().Add(10*time.Second)))
	_, err = conn.Write([]byte("x"))
	require.NoError(t, err)
	_, err = conn.Read(make([]byte, 1))
	require.ErrorIs(t, err, unix.ECONNRESET)
}

func TestMasqueradingIsRepairedAndTurnedOff(t *testing.T) {
	h := newHosts(t, false)
	p := h.pods["client"]
	h.nodes["ams"].run("nft flush ruleset")
	h.set()
	h.nodes["ams"].run("nft list table ip drover-anchors")
	p.ask(public+":80", h.wan.bind(public+":80"), "10.77.1.1:4000")
	h.desired.Masquerade = false
	h.set()
	h.nodes["ams"].run("! nft list table ip drover-anchors")
	p.ask(public+":81", h.wan.bind(public+":81"), p.address())
}

func TestARemovedPodLeavesNoAnchoredConnection(t *testing.T) {
	h := newHosts(t, false)
	c := h.nodes["ams"].conns
	h.pods["client"].ask(public+":80", h.wan.bind(public+":80"), "10.77.1.1:4000")
	h.pods["server"].ask(public+":81", h.wan.bind(public+":81"), "10.77.1.1:4000")
	sweeper := c.Sweeper(nil)
	require.NoError(t, sweeper.Sync(t.Context()))
	r, err := c.State.Propose(t.Context(), state.DeletePod{Name: "client", UID: "client"})
	require.NoError(t, err)
	require.True(t, r.OK, r.Reason)
	require.NoError(t, sweeper.Sync(t.Context()))
	for name, count := range map[string]int{"client": 0, "server": 1} {
		left, err := c.Table.Of(h.pods[name].Addr)
		require.NoError(t, err)
		require.Len(t, left, count, name)
	}
}

type withoutDup struct{ router }

func (withoutDup) AnchorsError() error { return unix.ENOENT }

func TestATargetWithoutAnchorsWarns(t *testing.T) {
	h := newHosts(t, false)
	c, plan := h.nodes["fra"].conns, migrate.Plan{Pod: h.pods["client"].Pod, Source: "ams", Target: "fra"}
	require.Empty(t, c.TargetWarnings(plan))
	c.Router = withoutDup{c.Router}
	require.Contains(t, c.TargetWarnings(plan)[0], "may break on fra")
}
