//go:build root

package flows

import (
	"net"
	"net/netip"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/migrate"
)

// With sharedNetwork, the fixed pods of ams and fra are twins: both have 10.200.1.6.
var sharedNetwork = netip.MustParsePrefix("10.200.0.0/16")

func newSharingBed(t *testing.T) *clusterBed {
	b := newClusterBed(t, sharedNetwork)
	b.attach(b.nodes["ams"])
	b.own("ams")
	return b
}

// hand gives the pod to another node. The late nodes still send to the source, which forwards.
func (b *clusterBed) hand(from, to string, late ...string) {
	source, target := b.nodes[from], b.nodes[to]
	b.carry(source, target)
	cutover, err := source.router.Cutover(b.m.UID, to)
	require.NoError(b.t, err)
	require.NoError(b.t, cutover.Divert())
	require.NoError(b.t, source.router.RemovePod(b.t.Context(), b.m.UID))
	b.attach(target)
	b.own(to, late...)
}

func (b *clusterBed) move(from, to string, late ...string) {
	b.hand(from, to, late...)
	b.finish(b.nodes[from], b.nodes[to], true)
}

// dialFromPort opens a TCP connection from the port 5000.
func (b *clusterBed) dialFromPort(name string, n namespace, address string) {
	d := net.Dialer{Timeout: 10 * time.Second, LocalAddr: &net.TCPAddr{Port: 5000}, Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEADDR, 1) })
	}}
	n.inside(func() (err error) { b.open[name], err = d.Dial("tcp", address); return err })
	b.t.Cleanup(func() { b.open[name].Close() })
}

// admitOnly stands in for a policy enforcer that knows pods by their addresses.
func (n *testNode) admitOnly(sources string) {
	n.run(`nft 'table ip enforcer { chain on { type filter hook forward priority filter; ip daddr %s ct state new ip saddr != %s drop; }; }'`, testPod, sources)
}

func TestTwinsCanUseTheSamePort(t *testing.T) {
	b := newSharingBed(t)
	b.move("ams", "fra")
	b.dialFromPort("east", b.nodes["ams"].pod, "10.244.1.5:80")
	b.dialFromPort("west", b.nodes["fra"].pod, "10.244.1.5:80")
	b.dial("east", b.nodes["ams"].pod, "udp", "10.244.1.5:80")
	b.talk("in west")
	b.pod.run("ss -Htn | grep 10.244.1.6:5000; ss -Htn | grep 10.200.1.6:5000")

	b.nodes["nyc"].admitOnly("10.200.1.6")
	b.move("fra", "nyc")
	b.talk("in east, whose policies know no alias")
}

func TestAServicesBackendSeesAMovablePodsAddress(t *testing.T) {
	b := newClusterBed(t, sharedNetwork)
	b.dial("the pod", b.pod, "tcp", "10.96.0.2:80", "10.96.0.3:80")
	b.dial("another", b.nodes["ams"].sandbox("10.244.1.7"), "tcp", "10.96.0.1:80")
	b.talk("before any move")
	b.nodes["ams"].pod.run("ss -Htn | grep 10.244.1.5:")
	b.nodes["nyc"].pod.run("ss -Htn | grep 10.244.1.5:")
	b.pod.run("ss -Htn | grep 10.244.1.7:")
}

func TestTheClientsOfALateNodeAreNotTakenForTheirTwins(t *testing.T) {
	b := newSharingBed(t)
	b.move("ams", "nyc")
	b.nodes["fra"].admitOnly("10.244.1.6")
	b.move("nyc", "fra", "ams")
	for _, protocol := range []string{"tcp", "udp"} {
		b.dial("ams", b.nodes["ams"].pod, protocol, "10.244.1.5:80", "10.96.0.1:80")
	}
	b.talk("by way of the source")
	b.own("fra")
	b.talk("directly")

	b.hand("fra", "ams", "ams")
	b.talk("on the clients' node, by way of the source")
	b.own("ams")
	b.finish(b.nodes["fra"], b.nodes["ams"], true)
	b.talk("on the clients' node")
}

func TestOddConnectionsWithFixedPodsMove(t *testing.T) {
	b := newSharingBed(t)
	ams := b.nodes["ams"]
	b.dial("idle for days", b.pod, "tcp", "10.200.1.6:80")
	flows, err := ams.conns.Table.Of(testPod)
	require.NoError(t, err)
	require.NoError(t, each(flows, ams.conns.Table.Delete))

	ams.echo()
	b.dial("to an address of the target itself", b.pod, "tcp", "10.200.1.0:80")
	b.dialFromPort("direct", b.pod, "10.200.2.6:80")
	b.dialFromPort("remapped", b.pod, "10.96.0.3:80")
	flows, err = ams.conns.Table.Of(testPod)
	require.NoError(t, err)
	require.True(t, slices.ContainsFunc(flows, ams.conns.topology(b.m).remapped))

	b.move("ams", "fra")
	b.talk("in west")
	b.move("fra", "nyc")
	b.talk("back in east")
}

func TestPreflightNamesThePeersThatHaveTwins(t *testing.T) {
	b := newSharingBed(t)
	b.dial("the pod", b.pod, "tcp", "10.200.2.6:80", "10.96.0.2:80")
	b.dial("a client", b.nodes["ams"].pod, "tcp", "10.244.1.5:80")
	warnings := func(target string) []string {
		b.m.Source, b.m.Target = b.nodes["ams"].place(), b.nodes[target].place()
		found, err := b.nodes["ams"].conns.Kubelet().Check(t.Context(), b.m, migrate.AsSource)
		require.NoError(t, err)
		return found.Warnings
	}
	require.Empty(t, warnings("nyc"))
	require.Len(t, warnings("fra"), 1)
	require.Contains(t, warnings("fra")[0], "connected to 10.200.2.6:80, in a network that cluster west has too")
}

// A firewall may save all rules, and load them at the next boot. One that nft can't read back would fail them all.
func TestTheRulesCanBeSavedAndLoaded(t *testing.T) {
	b := newSharingBed(t)
	b.nodes["ams"].run(`rules=$(nft list ruleset); printf 'flush ruleset\n%%s\n' "$rules" | nft -f -`)
	b.move("ams", "fra")
	b.dial("ams", b.nodes["ams"].pod, "tcp", "10.244.1.5:80")
	b.pod.run("ss -Htn | grep 10.244.1.6:")
}

// After a reboot, a movable pod may send before the agent has added the rule that masquerades it.
func TestAFlowFromBeforeTheRulesRecovers(t *testing.T) {
	b := newClusterBed(t, sharedNetwork)
	b.nodes["ams"].run("nft delete table ip drover-clusters")
	b.dial("the pod", b.pod, "udp", "10.77.0.1:80")
	for _, c := range b.open {
		_, err := c.Write([]byte("x"))
		require.NoError(t, err)
	}
	b.own("")
	b.talk("with the rules")
}

func TestTheRouteToAFormerNetworkGoes(t *testing.T) {
	b := newClusterBed(t, sharedNetwork)
	ams := b.nodes["ams"]
	ams.run("ip route add 10.244.1.0/24 dev cni proto 88")
	b.desired.ClusterNodes = b.desired.ClusterNodes[:2] // any other change
	b.own("")
	ams.run("ip route | grep 10.244.1.0/24")
	b.desired.ClusterNodes[0].SharedCIDR = netip.Prefix{}
	b.own("")
	ams.run("! ip route | grep 10.244.1.0/24")
}
