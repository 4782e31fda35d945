//go:build root

package netfault

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/types/known/durationpb"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/state"
)

const (
	self, peer, bystander = "10.9.0.1", "10.9.0.2", "10.9.0.3"
	agentPort, gossipPort = ":7400", ":7946"
	timeout               = time.Minute
)

// hosts are two new network namespaces on one link. The test's goroutine stays in the near one.
type hosts struct {
	t         *testing.T
	near, far netns.NsHandle
	traffic   Traffic
	markers   flow
}

func endpoint(addr string) Endpoint {
	return Endpoint{Agent: netip.MustParseAddrPort(addr + agentPort), Gossip: netip.MustParseAddrPort(addr + gossipPort)}
}

func newHosts(t *testing.T) *hosts {
	runtime.LockOSThread() // never unlocked, so the thread ends with the test
	// On one CPU, packets arrive in the order in which they were sent.
	var allowed, one unix.CPUSet
	require.NoError(t, unix.SchedGetaffinity(0, &allowed))
	for cpu := 0; one.Count() == 0; cpu++ {
		if allowed.IsSet(cpu) {
			one.Set(cpu)
		}
	}
	require.NoError(t, unix.SchedSetaffinity(0, &one))
	h := &hosts{t: t, traffic: Traffic{Self: endpoint(self), Peers: []Endpoint{endpoint(peer)}, OverlayPort: 4789, VNI: 4088}}
	for _, ns := range []*netns.NsHandle{&h.far, &h.near} {
		var err error
		*ns, err = netns.New()
		require.NoError(t, err)
		t.Cleanup(func() { ns.Close() })
	}
	h.sh(fmt.Sprintf("ip link add eth0 type veth peer eth0 netns /proc/%d/fd/%d", os.Getpid(), int(h.far)))
	h.both("ip link set lo up; ip link set eth0 up; ip addr add 10.9.0.$N/16 dev eth0")
	h.there(func() { h.sh("ip addr add " + bystander + "/16 dev eth0") })
	h.markers = h.flow(self+":9", peer+":9")
	return h
}

func (h *hosts) sh(script string) string {
	out, err := exec.Command("sh", "-ec", script).CombinedOutput()
	require.NoError(h.t, err, "%s", out)
	return string(out)
}

func (h *hosts) there(f func()) {
	require.NoError(h.t, netns.Set(h.far))
	f()
	require.NoError(h.t, netns.Set(h.near))
}

// both runs a script on each host, with its number in N and the other's in M.
func (h *hosts) both(script string) {
	h.sh("N=1 M=2; " + script)
	h.there(func() { h.sh("N=2 M=1; " + script) })
}

func (h *hosts) inject(id string, f *droverv1.Fault) {
	if f.GetDuration() == nil {
		f.Duration = durationpb.New(maxDuration)
	}
	require.NoError(h.t, Inject(id, f, h.traffic))
}

func (h *hosts) packets(id string) int {
	n, err := Packets(id)
	require.NoError(h.t, err)
	return int(n)
}

// await polls on the test's own thread, which require.Eventually would leave.
func (h *hosts) await(what string, done func() bool) {
	tick := time.Tick(5 * time.Millisecond)
	for deadline := time.Now().Add(timeout); !done(); <-tick {
		require.True(h.t, time.Now().Before(deadline), what)
	}
}

// flow is a pair of UDP sockets that have exchanged datagrams.
type flow struct{ near, far *net.UDPConn }

func (h *hosts) flow(near, far string) (f flow) {
	listen := func(addr string) *net.UDPConn {
		c, err := net.ListenUDP("udp4", net.UDPAddrFromAddrPort(netip.MustParseAddrPort(addr)))
		require.NoError(h.t, err)
		require.NoError(h.t, c.SetDeadline(time.Now().Add(timeout)))
		h.t.Cleanup(func() { c.Close() })
		return c
	}
	f.near = listen(near)
	h.there(func() { f.far = listen(far) })
	h.exchange(f)
	return f
}

func (h *hosts) send(from, to *net.UDPConn) {
	_, err := from.WriteTo(make([]byte, 1000), to.LocalAddr())
	require.NoError(h.t, err, "a sender must not see the fault")
}

func (h *hosts) receive(c *net.UDPConn) {
	_, err := c.Read(make([]byte, 1000))
	require.NoError(h.t, err)
}

func (h *hosts) exchange(f flow) {
	h.send(f.near, f.far)
	h.receive(f.far)
	h.send(f.far, f.near)
	h.receive(f.near)
}

// passes sends one datagram. Once later ones on another port have arrived, it has either arrived or been lost.
func (h *hosts) passes(from, to *net.UDPConn) bool {
	h.send(from, to)
	h.exchange(h.markers)
	raw, err := to.SyscallConn()
	require.NoError(h.t, err)
	require.NoError(h.t, raw.Control(func(fd uintptr) { _, err = unix.Read(int(fd), make([]byte, 1000)) }))
	return err == nil
}

func (h *hosts) expect(out, in bool, flows ...flow) {
	h.t.Helper()
	for _, f := range flows {
		require.Equal(h.t, out, h.passes(f.near, f.far), "to %s", f.far.LocalAddr())
		require.Equal(h.t, in, h.passes(f.far, f.near), "from %s", f.far.LocalAddr())
	}
}

func TestPartitionCutsOnlyTheAgentsTraffic(t *testing.T) {
	h := newHosts(t)
	agent := h.flow(self+agentPort, peer+agentPort)
	ours := []flow{agent, h.flow(self+gossipPort, peer+gossipPort)}
	others := []flow{h.flow(self+":53", peer+":53"), {agent.near, h.flow(self+":0", bystander+agentPort).far}}

	h.inject("both", &droverv1.Fault{Kind: Partition})
	h.expect(true, true, others...)
	require.Zero(t, h.packets("both"))
	h.expect(false, false, ours...)
	require.Equal(t, 4, h.packets("both"))

	h.inject("one", &droverv1.Fault{Kind: Partition, OneWay: true})
	require.NoError(t, Heal("both"))
	h.expect(false, true, ours...)

	for range 2 {
		require.NoError(t, Heal("one"))
	}
	h.expect(true, true, ours...)
	require.Empty(t, h.sh("nft list ruleset"))
}

func TestPartitionCutsGossipAndTransfersButNotSSH(t *testing.T) {
	h := newHosts(t)
	h.inject("cut", &droverv1.Fault{Kind: Partition})
	dial := func(host string) {
		_, err := net.DialTimeout("tcp", host+":22", timeout)
		require.ErrorIs(t, err, unix.ECONNREFUSED, "the host answers")
		for _, port := range []string{gossipPort, agentPort} {
			_, err = net.DialTimeout("tcp", host+port, 100*time.Millisecond)
			require.True(t, os.IsTimeout(err), err)
		}
	}
	dial(peer)
	h.there(func() { dial(self) })
}

func TestPartitionCutsTheOverlay(t *testing.T) {
	device := func(h *hosts, n, options string) flow {
		h.both("D=" + n + "; ip link add over$D " + options + "; ip link set over$D up; ip addr add 10.8.$D.$N/24 dev over$D")
		return h.flow("10.8."+n+".1:80", "10.8."+n+".2:80")
	}
	for backend, flows := range map[state.Backend]func(*hosts) (ours []flow, other flow){
		state.VXLAN: func(h *hosts) ([]flow, flow) {
			const vxlan = "type vxlan remote 10.9.0.$M dstport 4789 id "
			return []flow{device(h, "1", vxlan+"4088")}, device(h, "2", vxlan+"4096")
		},
		state.Routed: func(h *hosts) ([]flow, flow) {
			h.both("echo 1 >/proc/sys/net/ipv4/conf/all/arp_ignore")
			return []flow{device(h, "1", "link eth0 address 02:76:0a:09:00:0$N type macvlan")}, device(h, "2", "link eth0 type macvlan")
		},
		state.WireGuard: func(h *hosts) ([]flow, flow) {
			return []flow{h.flow(self+":4789", peer+":4789"), h.flow(self+":4790", peer+":4790")}, h.flow(self+":4791", peer+":4791")
		},
	} {
		t.Run(string(backend), func(t *testing.T) {
			h := newHosts(t)
			h.traffic.Backend = backend
			ours, other := flows(h)
			h.inject("cut", &droverv1.Fault{Kind: Partition})
			h.expect(false, false, ours...)
			h.expect(true, true, other)

			h.inject("cut", &droverv1.Fault{Kind: Partition, Duration: durationpb.New(time.Millisecond)})
			h.await("the kernel ends the fault", func() bool { return h.passes(ours[0].near, ours[0].far) })
		})
	}
}

func TestKernelEndsEveryFault(t *testing.T) {
	for _, kind := range []string{Partition, Loss, Rate} {
		t.Run(kind, func(t *testing.T) {
			h := newHosts(t)
			f := h.flow(self+agentPort, peer+agentPort)
			// A busy machine may send its first packet after a short fault has ended, so each attempt lasts twice as long.
			for duration := 100 * time.Millisecond; ; duration *= 2 {
				require.Less(t, duration, timeout, "the fault never touched a packet")
				h.inject(kind, &droverv1.Fault{Kind: kind, Percent: 100, BitsPerSecond: 1e6, Duration: durationpb.New(duration)})
				if passed := h.passes(f.near, f.far); h.packets(kind) > 0 {
					require.True(t, !passed || kind == Rate, "the packet is dropped")
					break
				}
				require.NoError(t, Heal(kind))
			}
			h.await("packets pass untouched", func() bool {
				before := h.packets(kind)
				return h.passes(f.near, f.far) && h.passes(f.far, f.near) && h.packets(kind) == before
			})
		})
	}
}

func TestLossDropsItsShare(t *testing.T) {
	h := newHosts(t)
	f := h.flow(self+agentPort, peer+agentPort)
	h.inject("loss", &droverv1.Fault{Kind: Loss, Percent: 25})
	lost := 0
	for range 4000 {
		if f.near, f.far = f.far, f.near; !h.passes(f.near, f.far) {
			lost++
		}
	}
	require.InDelta(t, 1000, lost, 200, "seven standard deviations")
	require.Equal(t, lost, h.packets("loss"))
}

func TestRateLimitsBothDirectionsAndKeepsTheHostsQdisc(t *testing.T) {
	h := newHosts(t)
	h.sh("tc qdisc add dev eth0 root handle 7: htb; nft add table ip drilling; ip link add drill0 type ifb")
	const inventory = "tc qdisc | cut -d' ' -f1-5; ip -br link | cut -d' ' -f1; nft list ruleset"
	f, before := h.flow(self+agentPort, peer+agentPort), h.sh(inventory)
	h.inject("rate", &droverv1.Fault{Kind: Rate, BitsPerSecond: 2e6})
	require.Contains(t, h.sh("tc qdisc show dev eth0"), "htb 7:")
	for range 2 {
		f.near, f.far = f.far, f.near
		start := time.Now()
		for range 50 {
			h.send(f.near, f.far)
			h.receive(f.far)
			h.exchange(h.markers)
		}
		require.Greater(t, time.Since(start), 160*time.Millisecond, "40 kB exceed the burst; a slow machine only takes longer")
	}
	require.Equal(t, 100, h.packets("rate"))
	require.Contains(t, h.sh("tc qdisc"), "rate 2Mbit")

	h.inject("cut", &droverv1.Fault{Kind: Partition})
	h.expect(false, false, f)
	require.NoError(t, HealAll())
	require.Equal(t, before, h.sh(inventory))
	h.expect(true, true, f)
}

func TestDelayWorksOrNamesWhatIsMissing(t *testing.T) {
	h := newHosts(t)
	f, reasons := h.flow(self+agentPort, peer+agentPort), Unsupported()
	hasNetem := netlink.QdiscAdd(netlink.NewNetem(netlink.QdiscAttrs{LinkIndex: 1, Parent: netlink.HANDLE_ROOT}, netlink.NetemQdiscAttrs{})) == nil
	err := Inject("delay", &droverv1.Fault{Kind: Delay, Delay: durationpb.New(50 * time.Millisecond), Duration: durationpb.New(maxDuration)}, h.traffic)
	start := time.Now()
	h.exchange(f)
	if hasNetem {
		require.NoError(t, err)
		require.Empty(t, reasons)
		require.Greater(t, time.Since(start), 99*time.Millisecond)
		return
	}
	require.ErrorContains(t, err, "netem")
	require.Len(t, reasons, 1)
	require.Contains(t, reasons[Delay], "sch_netem")
	require.Empty(t, h.sh("nft list ruleset; ip link show type ifb"))
}

func TestHaltCrossesPartitionsAtBothEnds(t *testing.T) {
	h := newHosts(t)
	token, cut := []byte("0123456789abcdef"), &droverv1.Fault{Kind: Partition}
	require.Error(t, ListenForHalt("short", 7400, token[1:]))
	for id, token := range map[string][]byte{"cut": token, "pause": token, "other": []byte("0123456789abcdeX")} {
		require.NoError(t, ListenForHalt(id, 7400, token))
	}
	halted := func(id string) bool {
		halted, err := Halted(id)
		require.NoError(t, err)
		return halted
	}
	h.inject("cut", cut)
	require.False(t, halted("cut"))
	h.there(func() {
		require.NoError(t, Inject("cut", cut, Traffic{Self: endpoint(peer), Peers: []Endpoint{endpoint(self)}}))
		require.ErrorIs(t, SendHalt(token, []netip.AddrPort{endpoint("10.7.0.1").Agent, endpoint(self).Agent}), unix.ENETUNREACH)
	})
	h.await("both listeners see it", func() bool { return halted("cut") && halted("pause") })
	require.False(t, halted("other"))

	require.NoError(t, ListenForHalt("local", 7400, token))
	require.NoError(t, SendHalt(token, []netip.AddrPort{endpoint(self).Agent}))
	h.await("a node halts itself", func() bool { return halted("local") })
	require.NoError(t, Heal("local"))
	_, err := Halted("local")
	require.ErrorContains(t, err, "may have removed")
}

func TestLimits(t *testing.T) {
	h := newHosts(t)
	f, second := h.flow(self+agentPort, peer+agentPort), durationpb.New(time.Second)
	for want, fault := range map[string]*droverv1.Fault{
		"not a network fault": {Kind: "pause", Duration: second},
		"duration 0s":         {Kind: Partition},
		"duration 1h":         {Kind: Partition, Duration: durationpb.New(time.Hour)},
		"not 101%":            {Kind: Loss, Duration: second, Percent: 101},
		"the delay must":      {Kind: Delay, Duration: second},
		"the rate must":       {Kind: Rate, Duration: second},
	} {
		require.ErrorContains(t, Inject("bad", fault, h.traffic), want)
	}
	for i := range maxPeers {
		h.traffic.Peers = append([]Endpoint{endpoint(fmt.Sprintf("10.9.%d.%d", 1+i/200, i%200))}, h.traffic.Peers...)
	}
	require.ErrorContains(t, Inject("bad", &droverv1.Fault{Kind: Partition, Duration: second}, h.traffic), "1 to 1000 peers")
	require.Empty(t, h.sh("nft list ruleset"))

	h.traffic.Peers = h.traffic.Peers[1:]
	h.inject("all", &droverv1.Fault{Kind: Partition})
	h.expect(false, false, f)
}
