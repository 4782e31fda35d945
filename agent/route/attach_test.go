//go:build root

package route

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// run runs shell commands in a place, and returns their output.
func (p *place) run(format string, args ...any) string {
	p.t.Helper()
	var out []byte
	err := inside(p.ns, func() (err error) {
		out, err = exec.Command("sh", "-ec", fmt.Sprintf(format, args...)).CombinedOutput()
		return err
	})
	require.NoError(p.t, err, "%s", out)
	return string(out)
}

// kubeWorld has the clusters east (ams, nyc) and west (fra), which don't route each other's pod networks, and the plain host sin.
type kubeWorld struct {
	*world
	ams, nyc, fra, sin *site
	cni                string
	podCIDRs           bool // the mesh knows each node's part of the pod network
	sandboxes          int
}

// moved is the address of the pod that moves, which starts on ams.
var moved = netip.MustParseAddr("10.244.1.5")

func newKubeWorld(t *testing.T, cni string, podCIDRs bool) *kubeWorld {
	w := &kubeWorld{world: newWorld(t, "ams", "nyc", "fra", "sin"), cni: cni, podCIDRs: podCIDRs}
	w.ams, w.nyc, w.fra, w.sin = w.sites[0], w.sites[1], w.sites[2], w.sites[3]
	for i, s := range w.sites[:3] {
		cluster, own := w.networks(i)
		// As flannel and kube-proxy have it.
		s.run(`nft 'table ip cni {
			chain out { type nat hook postrouting priority srcnat; ip saddr %[1]s ip daddr != %[1]s masquerade; ip saddr != %[1]s ip daddr %[1]s masquerade; }
			chain on { type filter hook forward priority filter; ct state invalid drop; }
		}'`, cluster)
		script := "ip link add cni-vx up mtu 1400 type vxlan id 1 dstport 8472 local %[1]s; ip address add %[2]s/32 dev cni-vx"
		if other := 2 - i; i < 2 {
			script += fmt.Sprintf("; bridge fdb append 0:0:0:0:0:0 dev cni-vx dst 10.77.%[1]d.1; ip route add 10.244.%[1]d.0/24 via 10.244.%[1]d.0 dev cni-vx onlink", other)
		}
		if cni == "bridge" {
			script += "; ip link add cni0 up address 2:0:0:0:0:9 type bridge; ip address add %[3]s/24 dev cni0"
		}
		s.run(script, s.cfg.Underlay, own.Addr(), own.Addr().Next())
		t.Cleanup(func() { s.run("ip link del cni-vx; ip link del cni0 || true") })
	}
	w.own("")
	return w
}

func (w *kubeWorld) networks(site int) (cluster, own netip.Prefix) {
	own = netip.MustParsePrefix([]string{"10.244.1.0/24", "10.244.2.0/24", "10.245.1.0/24"}[site])
	return netip.PrefixFrom(own.Addr(), 16).Masked(), own
}

// own tells all sites the owner of the moving pod, or with "" that the mesh doesn't have it.
func (w *kubeWorld) own(node string) {
	d := w.desired(map[int]string{7: "sin"})
	for i, s := range w.sites[:3] {
		cluster, own := w.networks(i)
		n := ClusterNode{Node: s.name, Cluster: cluster.String(), ClusterCIDRs: []netip.Prefix{cluster}, APIService: netip.MustParseAddrPort("10.96.0.1:443")}
		n.APIEndpoints = []netip.AddrPort{netip.AddrPortFrom(underlayOf(max(i+1, 2)), 6443)}
		if w.podCIDRs {
			n.PodCIDRs = []netip.Prefix{own}
		}
		d.ClusterNodes = append(d.ClusterNodes, n)
	}
	if node != "" {
		d.Pods = append(d.Pods, Pod{UID: "m", Addr: moved, Node: node, Kubernetes: true})
	}
	for _, s := range w.sites {
		s.set(d)
	}
}

// sandbox is a namespace that a CNI plugin has set up.
type sandbox struct {
	*place
	path string
	addr netip.Addr
}

func (w *kubeWorld) sandbox(s *site, address string) sandbox {
	w.sandboxes++
	name, addr := fmt.Sprint("sandbox", w.sandboxes), netip.MustParseAddr(address)
	box, subnet := sandbox{newPlace(w.t, w.dir, name), filepath.Join(w.dir, name), addr}, netip.PrefixFrom(addr, 24).Masked()
	scripts := map[string][2]string{ // on the host, and in the pod
		"ptp": {"ip address add $gw/32 dev $dev; ip route add $ip dev $dev",
			"ip address add $ip/24 dev eth0; ip route del $net; ip route add $gw dev eth0 src $ip; ip route add $net via $gw src $ip; ip route add default via $gw"},
		"bridge": {"ip link set $dev master cni0", "ip address add $ip/24 dev eth0; ip route add default via $gw"},
		"calico": {"echo 1 >/proc/sys/net/ipv4/conf/$dev/proxy_arp; echo 0 >/proc/sys/net/ipv4/neigh/$dev/proxy_delay; echo 0 >/proc/sys/net/ipv4/conf/$dev/rp_filter; ip route add $ip dev $dev",
			"ip address add $ip/32 dev eth0; ip route add 169.254.1.1 dev eth0; ip route add default via 169.254.1.1"},
	}[w.cni]
	vars := fmt.Sprintf("dev=%s ip=%s gw=%s net=%s", name, addr, subnet.Addr().Next(), subnet)
	s.run("%s; ip link add $dev up mtu 1400 type veth peer eth0 mtu 1400 netns %s; %s", vars, box.path, scripts[0])
	box.run("%s; ip link set eth0 up; %s", vars, scripts[1])
	w.t.Cleanup(func() { s.run("ip link del %s || true", name) })
	return box
}

func (s *site) attachPod(box sandbox, hold bool) {
	s.t.Helper()
	_, err := s.r.AttachPod(s.t.(*testing.T).Context(), "m", []netip.Addr{moved}, box.path, hold)
	require.NoError(s.t, err)
}

func (p *place) cannotReach(addr netip.Addr) {
	p.t.Helper()
	require.Error(p.t, inside(p.ns, func() error {
		_, err := net.DialTimeout("tcp", netip.AddrPortFrom(addr, 80).String(), 50*time.Millisecond)
		return err
	}))
}

func TestAttachAndDetachKeepConnections(t *testing.T) {
	for _, cni := range []string{"ptp", "bridge", "calico"} {
		t.Run(cni, func(t *testing.T) {
			t.Parallel()
			w := newKubeWorld(t, cni, cni != "calico")
			pod, near, far := w.sandbox(w.ams, moved.String()), w.sandbox(w.ams, "10.244.1.6"), w.sandbox(w.nyc, "10.244.2.6")
			client := w.attach("client", 250)
			for _, p := range []*place{pod.place, near.place, client, w.nyc.place} {
				p.echo(80)
			}
			conns := []net.Conn{
				near.dial("tcp", moved, 80), far.dial("tcp", moved, 80), w.ams.dial("tcp", moved, 80),
				pod.dial("tcp", near.addr, 80), pod.dial("tcp", underlayOf(250), 80), pod.dial("tcp", w.nyc.cfg.Underlay, 80),
			}
			for _, s := range []*site{w.ams, w.nyc} { // a NodePort
				s.run("nft 'table ip cni { chain in { type nat hook prerouting priority dstnat; tcp dport 30080 dnat to %s:80; }; }'", moved)
				conns = append(conns, client.dial("tcp", s.cfg.Underlay, 30080))
			}
			const show = "ip -4 -o address show dev eth0; ip -4 route show table all; ip -br link; nft list ruleset"
			before := pod.run(show)
			for i, step := range []func(){
				func() {},
				func() { w.ams.attachPod(pod, false) },
				func() { w.own("ams") },
				func() { require.NoError(t, w.ams.r.Close()); w.ams.open(); w.own("ams"); w.ams.attachPod(pod, false) },
				func() { w.own("") },
				func() { require.NoError(t, w.ams.r.DetachPod(t.Context(), "m")) },
			} {
				t.Log("step", i)
				step()
				for _, c := range conns {
					ask(t, c)
				}
				far.reaches(moved, 80)
			}
			require.Equal(t, before, pod.run(show))
			require.Empty(t, w.ams.run("ip neigh show proxy"))
		})
	}
}

// With ptp, the pods' gateway is an address of their devices alone, and the source of the node's connections to them.
func TestANodeKeepsItsConnectionsWithItsLastPod(t *testing.T) {
	w := newKubeWorld(t, "ptp", true)
	pod := w.sandbox(w.ams, moved.String())
	pod.echo(80)
	conn := w.ams.dial("tcp", moved, 80)
	w.ams.attachPod(pod, false)
	w.ams.run("ip link delete sandbox1")
	ask(t, conn)
}

func TestMovedPodReachesEveryCluster(t *testing.T) {
	for _, cni := range []string{"bridge", "calico"} {
		t.Run(cni, func(t *testing.T) {
			t.Parallel()
			w := newKubeWorld(t, cni, cni != "calico")
			old, pod := w.sandbox(w.ams, moved.String()), w.sandbox(w.fra, "10.245.1.5")
			others := []sandbox{w.sandbox(w.ams, "10.244.1.6"), w.sandbox(w.nyc, "10.244.2.6"), w.sandbox(w.fra, "10.245.1.6"), {place: w.sin.pod(7, false), addr: podAddr(7)}}
			for _, s := range w.sites {
				others = append(others, sandbox{place: s.place, addr: s.cfg.Underlay})
			}
			w.ams.attachPod(old, false)
			w.own("ams")
			w.fra.attachPod(pod, true)
			flow := others[0].flow(moved, old.place, 2000)
			flow.listen(pod.place)
			flow.more(20)
			cut, err := w.ams.r.Cutover("m", "fra")
			require.NoError(t, err)
			require.NoError(t, cut.Divert())
			flow.heldBack(20 * time.Millisecond)
			require.NoError(t, w.fra.r.Release("m"))
			w.own("fra")
			require.NoError(t, w.ams.r.RemovePod(t.Context(), "m"))
			flow.more(20)
			flow.complete()

			pod.echo(80)
			for _, other := range others {
				t.Log(other.addr)
				other.echo(80)
				other.reaches(moved, 80)
				pod.reaches(other.addr, 80)
			}
			require.Contains(t, others[1].run("ss -Htn"), moved.String(), "a pod of another node sees the pod's own address")
			require.Contains(t, pod.run("ip link show eth0"), "mtu 1400")
			client := w.attach("client", 250)
			client.echo(80)
			pod.reaches(underlayOf(250), 80)
			w.nyc.echo(6443)
			ask(t, pod.dial("tcp", netip.MustParseAddr("10.96.0.1"), 443)) // only the API server of its home listens
			old.cannotReach(others[0].addr)
			require.Contains(t, old.run("ip -br address show eth0"), moved.String(), "the CNI plugin finds its device")

			// The overlay leads no further than that.
			others[2].cannotReach(others[0].addr)
			w.sin.run("ip route add 10.244.1.6 via 10.77.1.1 dev %s onlink", Device)
			others[3].cannotReach(others[0].addr)

			require.NoError(t, w.fra.r.RemovePod(t.Context(), "m"))
			pod.cannotReach(others[2].addr)
			w.fra.attachPod(pod, false)
			pod.reaches(others[0].addr, 80)
			require.ErrorIs(t, w.fra.r.DetachPod(t.Context(), "m"), errMoved)

			pod.run("ip link del eth0") // the sandbox ends
			w.own("")
			for _, s := range w.sites {
				require.NotContains(t, s.run("ip route show table all | grep table; ip neigh show proxy"), moved.String())
			}
			require.Zero(t, w.looped())
		})
	}
}

// A connection that the pod has closed is finished on the source, even after the CNI plugin has deleted its device.
func TestRemnantOutlivesItsSandbox(t *testing.T) {
	t.Parallel()
	w := newKubeWorld(t, "ptp", true)
	old, pod, peer := w.sandbox(w.ams, moved.String()), w.sandbox(w.fra, "10.245.1.5"), w.sandbox(w.nyc, "10.244.2.6")
	var listener net.Listener
	old.inside(func() (err error) { listener, err = net.Listen("tcp", ":80"); return err })
	defer listener.Close()
	reader := peer.dial("tcp", moved, 80)
	writer, err := listener.Accept()
	require.NoError(t, err)
	require.NoError(t, writer.SetWriteDeadline(time.Now().Add(100*time.Millisecond)))
	sent, _ := writer.Write(make([]byte, 32<<20)) // as much as the buffers take
	require.NoError(t, writer.Close())

	w.ams.attachPod(old, false)
	w.own("ams")
	w.fra.attachPod(pod, true)
	cut, err := w.ams.r.Cutover("m", "fra")
	require.NoError(t, err)
	require.NoError(t, errors.Join(cut.Divert(), cut.ShutEgress()))
	kept, err := w.ams.r.KeepClosing("m", 2)
	require.NoError(t, err)
	require.Equal(t, 1, kept.Kept)
	require.NoError(t, errors.Join(w.fra.r.AddDetours("m", kept.Detours), w.fra.r.Release("m")))
	w.own("fra")
	require.NoError(t, w.ams.r.RemovePod(t.Context(), "m"))
	old.run("ip link del eth0")

	require.NoError(t, reader.SetDeadline(time.Now().Add(time.Minute)))
	got, err := io.Copy(io.Discard, reader)
	require.NoError(t, err)
	require.EqualValues(t, sent, got)
}
