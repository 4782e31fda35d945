//go:build root

package flows

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/agent/internal/sys/conntrack"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/netmap"
)

// namespace is a network namespace that is bound to path.
type namespace struct {
	t    *testing.T
	path string
}

func newNamespace(t *testing.T) namespace {
	n := namespace{t, filepath.Join(t.TempDir(), "net")}
	require.NoError(t, os.WriteFile(n.path, nil, 0o600))
	require.NoError(t, exec.Command("unshare", "--net="+n.path, "ip", "link", "set", "lo", "up").Run())
	t.Cleanup(func() { require.NoError(t, unix.Unmount(n.path, unix.MNT_DETACH)) })
	return n
}

func (n namespace) inside(f func() error) {
	n.t.Helper()
	ns, err := netns.GetFromPath(n.path)
	require.NoError(n.t, err)
	defer ns.Close()
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with the goroutine
		if err := netns.Set(ns); err != nil {
			done <- err
			return
		}
		done <- f()
	}()
	require.NoError(n.t, <-done)
}

func (n namespace) run(format string, args ...any) {
	n.t.Helper()
	var out []byte
	defer func() {
		if n.t.Failed() {
			n.t.Logf("%s", out)
		}
	}()
	n.inside(func() (err error) {
		out, err = exec.Command("sh", "-ec", fmt.Sprintf(format, args...)).CombinedOutput()
		return err
	})
}

// echo serves port 80, over TCP and UDP.
func (n namespace) echo() {
	n.inside(func() error {
		tcp, err := net.Listen("tcp4", ":80")
		if err != nil {
			return err
		}
		n.t.Cleanup(func() { tcp.Close() })
		go func() {
			for c, err := tcp.Accept(); err == nil; c, err = tcp.Accept() {
				go func() { defer c.Close(); io.Copy(c, struct{ io.Reader }{c}) }()
			}
		}()
		udp, err := net.ListenPacket("udp4", ":80")
		if err != nil {
			return err
		}
		n.t.Cleanup(func() { udp.Close() })
		go func() {
			b := make([]byte, 16)
			for size, from, err := udp.ReadFrom(b); err == nil; size, from, err = udp.ReadFrom(b) {
				udp.WriteTo(b[:size], from)
			}
		}()
		return nil
	})
}

// testNode is a node with the rules of kube-proxy and of a CNI, and a pod that stays.
type testNode struct {
	namespace
	router *route.Router
	conns  *Carrier
	pod    namespace
}

// kubeProxy has these Services: 10.96.0.1 and the NodePorts 30001 and 30002 (policy Local) lead to the moving pod, and 10.96.0.2
// and 10.96.0.3 to the pods that stay on ams and nyc. In west the same addresses lead elsewhere. Its arguments begin the addresses of
// movable and of fixed pods.
const kubeProxy = `table ip proxy {
	chain in { type nat hook prerouting priority dstnat
		ip saddr 10.244.1.5 ip daddr 10.96.0.1 meta mark set 0x4000
		ip saddr != %[2]s.0.0/16 ip daddr 10.96.0.0/16 meta mark set 0x4000
		ip daddr 10.96.0.0/16 dnat to ip daddr map { 10.96.0.1: %[1]s.1.5, 10.96.0.2: %[2]s.1.6, 10.96.0.3: %[2]s.2.6 }
		fib daddr type local tcp dport 30001 meta mark set 0x4000 dnat to %[1]s.1.5:80
		fib daddr type local tcp dport 30002 dnat to %[1]s.1.5:80
	}
	chain out { type nat hook postrouting priority srcnat
		meta mark 0x4000 meta mark set 0 masquerade fully-random
		ip saddr %[2]s.0.0/16 ip daddr != %[2]s.0.0/16 masquerade
	}
	chain on { type filter hook forward priority filter; ct state invalid drop; }
}`

func (n *testNode) sandbox(addr string) namespace {
	box := newNamespace(n.t)
	n.run("ip link add pod%[1]s up type veth peer eth0 netns %[2]s; ip address add 169.254.0.1 dev pod%[1]s scope link; ip route add %[1]s dev pod%[1]s", addr, box.path)
	box.run("ip link set eth0 up; ip address add %s dev eth0; ip route add 169.254.0.1 dev eth0; ip route add default via 169.254.0.1", addr)
	box.echo()
	return box
}

// clusterBed is the nodes of a mesh, and a pod on ams. The pod's namespace is attached to one node after the other, so its sockets
// need no dump.
type clusterBed struct {
	t        *testing.T
	wan, pod namespace
	nodes    map[string]*testNode
	desired  route.Desired
	m        kube.Move
	open     map[string]net.Conn
}

func newClusterBed(t *testing.T, shared netip.Prefix) *clusterBed {
	mesh := meshSharing(t, shared)
	b := &clusterBed{t: t, wan: newNamespace(t), nodes: map[string]*testNode{}, m: kube.Move{UID: "m", Addr: testPod}, open: map[string]net.Conn{}}
	b.wan.run("echo 1 >/proc/sys/net/ipv4/ip_forward; ip address add 10.77.0.1 dev lo") // it is also the world outside
	b.wan.echo()
	for _, described := range mesh.View().Nodes() {
		name, addr, k := described.Name, described.Addr.Addr(), described.Kubernetes
		n, movable := &testNode{namespace: newNamespace(t)}, k.PodCIDRs[0].Addr()
		own := netmap.Addr(movable, cmp.Or(shared, k.ClusterCIDRs[0])).String()
		b.wan.run("ip link add %[1]s up type veth peer wan netns %[2]s; ip route add %[3]s dev %[1]s", name, n.path, addr)
		n.run("ip link set wan up; ip address add %s dev wan; ip route add default via 10.77.0.1 dev wan onlink; nft '%s'", addr, fmt.Sprintf(kubeProxy, movable.String()[:6], own[:6]))
		n.run("ip link add cni up type vxlan id 1 dstport 8472 local %s; ip address add %s dev cni", addr, own)
		if other := map[string]int{"ams": 2, "nyc": 1}[name]; other != 0 {
			n.run("bridge fdb append 0:0:0:0:0:0 dev cni dst 10.77.%[1]d.1; ip route add %[2]s.%[1]d.0/24 via %[2]s.%[1]d.0 dev cni onlink", other, own[:6])
		}
		n.pod = n.sandbox(own[:9] + "6")
		names := t.TempDir()
		var err error
		n.router, err = route.Open(t.Context(), route.Config{Node: name, Underlay: addr, PodCIDR: mesh.View().PodCIDR(), NetNS: n.path, NamesDir: names})
		require.NoError(t, err)
		n.conns = &Carrier{Node: name, Router: &routing.Router{Router: n.router}, State: mesh}
		n.inside(func() (err error) { n.conns.Table, err = conntrack.Open(0); return err })
		t.Cleanup(func() { n.conns.Table.Close(); n.router.Close(); unix.Unmount(names, unix.MNT_DETACH) })
		b.nodes[name], b.desired.Peers = n, append(b.desired.Peers, route.Peer{Node: name, Underlay: addr})
		b.desired.ClusterNodes = append(b.desired.ClusterNodes, route.ClusterNode{
			Node: name, Cluster: k.Cluster, ClusterCIDRs: k.ClusterCIDRs, PodCIDRs: k.PodCIDRs, SharedCIDR: shared,
		})
	}
	b.own("")
	b.pod = b.nodes["ams"].sandbox(b.m.Addr.String())
	return b
}

// own tells the nodes, except the late ones, which of them owns the pod. With "", the mesh doesn't know it.
func (b *clusterBed) own(owner string, late ...string) {
	if b.desired.Pods = nil; owner != "" {
		b.desired.Pods = []route.Pod{{UID: b.m.UID, Addr: b.m.Addr, Node: owner, Kubernetes: true}}
	}
	for name, n := range b.nodes {
		if !slices.Contains(late, name) {
			require.NoError(b.t, n.router.Set(b.t.Context(), b.desired))
		}
	}
}

func (b *clusterBed) dial(from string, n namespace, protocol string, addresses ...string) {
	b.t.Helper()
	for _, address := range addresses {
		n.inside(func() error {
			c, err := net.DialTimeout(protocol, address, 10*time.Second)
			if err != nil {
				return fmt.Errorf("%s: %w", from, err)
			}
			b.open[fmt.Sprint(from, " to ", address, " ", protocol)] = c
			b.t.Cleanup(func() { c.Close() })
			return nil
		})
	}
}

func (b *clusterBed) talk(when string) {
	b.t.Helper()
	for name, c := range b.open {
		c.SetDeadline(time.Now().Add(10 * time.Second))
		_, err := c.Write([]byte("x"))
		require.NoError(b.t, err, "%s: %s", when, name)
		_, err = c.Read(make([]byte, 1))
		require.NoError(b.t, err, "%s: %s", when, name)
	}
}

func (b *clusterBed) attach(n *testNode) {
	_, err := n.router.AttachPod(b.t.Context(), b.m.UID, []netip.Addr{b.m.Addr}, b.pod.path, false)
	require.NoError(b.t, err)
}

func (n *testNode) place() kube.Place {
	self, _ := n.conns.State.View().Node(n.conns.Node)
	return kube.Place{Cluster: self.Kubernetes.Cluster, Node: self.Name}
}

func (b *clusterBed) carry(source, target *testNode) {
	t := b.t
	b.m.Source, b.m.Target = source.place(), target.place()
	require.NoError(t, target.conns.Kubelet().Begin(t.Context(), b.m, migrate.AsTarget))
	image, err := source.conns.Kubelet().Image().Save(t.Context(), b.m)
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), imageName)
	require.NoError(t, os.WriteFile(file, image, 0o600))
	for range 2 {
		require.NoError(t, target.conns.ImageArrived(migrate.Plan{Kubernetes: &b.m}, imageName, file))
		require.NoError(t, target.conns.Kubelet().Image().Load(t.Context(), b.m, image))
	}
}

func (b *clusterBed) finish(source, target *testNode, moved bool) {
	require.NoError(b.t, source.conns.Kubelet().Finish(b.t.Context(), b.m, migrate.AsSource, moved))
	require.NoError(b.t, target.conns.Kubelet().Finish(b.t.Context(), b.m, migrate.AsTarget, moved))
}

func TestConnectionsOutliveMovesAndRollbacks(t *testing.T) {
	t.Run("own networks", func(t *testing.T) { outliveMovesAndRollbacks(t, newClusterBed(t, netip.Prefix{})) })
	t.Run("one network", func(t *testing.T) { outliveMovesAndRollbacks(t, newClusterBed(t, sharedNetwork)) })
}

func outliveMovesAndRollbacks(t *testing.T, b *clusterBed) {
	ams, nodes, m := b.nodes["ams"], b.nodes, b.m
	connect := func(when string) {
		b.dial(when+" a pod on ams", ams.pod, "tcp", "10.244.1.5:80", "10.96.0.1:80")
		b.dial(when+" a pod on nyc", nodes["nyc"].pod, "tcp", "10.244.1.5:80", "10.96.0.1:80")
		b.dial(when+" a client", b.wan, "tcp", "10.77.1.1:30001", "10.77.2.1:30001", "10.77.1.1:30002")
		b.dial(when+" the pod", b.pod, "tcp", "10.77.0.1:80")
	}
	useServices := func(when string) {
		b.dial(when+" the pod", b.pod, "tcp", "10.96.0.1:80", "10.96.0.2:80", "10.96.0.3:80")
		b.dial(when+" the pod", b.pod, "udp", "10.96.0.3:80", "10.77.0.1:80")
	}

	connect("first")
	useServices("first")
	b.talk("before")
	found, err := ams.conns.Kubelet().Check(t.Context(), m, migrate.AsSource)
	require.NoError(t, err)
	require.Len(t, found.Warnings, 1)
	require.Contains(t, found.Warnings[0], "3 of the pod's TCP connections will keep passing through node ams")
	b.attach(ams)
	b.own("ams")
	b.talk("after the adoption")

	// A pod whose first move fails leaves the mesh again, and keeps running.
	b.carry(ams, nodes["fra"])
	b.finish(ams, nodes["fra"], false)
	b.own("")
	require.NoError(t, ams.router.DetachPod(t.Context(), m.UID))
	require.NoError(t, ams.conns.Cleaner(nil).Sync(t.Context()))
	b.talk("back in its cluster's network")
	b.attach(ams)
	b.own("ams")

	source := ams
	for i, name := range []string{"nyc", "fra", "ams", "fra", "nyc"} {
		target, when := nodes[name], fmt.Sprint("move ", i+1)
		b.carry(source, target)
		b.talk(when + " is rolled back")
		b.finish(source, target, false)
		b.talk(when + " was rolled back")

		b.carry(source, target)
		require.NoError(t, source.router.RemovePod(t.Context(), m.UID))
		b.attach(target)
		b.own(name)
		b.talk(when + " is not cleaned up")
		b.finish(source, target, true)
		b.talk(when + " is cleaned up")
		left, err := source.conns.Table.Of(m.Addr)
		require.NoError(t, err)
		for _, f := range left {
			require.False(t, f.Passive || f.Mark != 0 || source.conns.topology(m).portable(f), "%s has left %+v", when, f)
		}
		if connect(when); name != "fra" {
			useServices(when)
		}
		b.talk(when + " has new connections")
		source = target
	}
}
