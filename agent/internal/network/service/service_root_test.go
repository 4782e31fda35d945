//go:build root

package service

import (
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/nft"
	"github.com/drover-mesh/drover/state"
)

const clusterIP = "10.87.0.10:80"

func TestEveryClientReachesEveryFrontend(t *testing.T) {
	for _, node := range []string{"ams", "fra"} {
		t.Run("server on "+node, func(t *testing.T) {
			n := newNetwork(t)
			n.service("web", web)
			server, _ := n.run("server", node, true)
			client, addr := n.run("client", "ams", false)
			for _, protocol := range []string{"tcp", "udp"} {
				for _, to := range []string{clusterIP, "198.51.100.7:80", "10.77.0.1:30080", "192.0.2.1:30080"} {
					require.Equal(t, "server "+addr, client.connect(protocol, to)(), "pod, %s %s", protocol, to)
					require.Equal(t, "server 10.77.0.1", n.hosts["ams"].connect(protocol, to)(), "host, %s %s", protocol, to)
					require.Equal(t, "server 10.77.0.1", n.outside.connect(protocol, to)(), "outside, %s %s", protocol, to)
				}
				assert.Equal(t, "server "+addr, client.connect(protocol, "10.77.0.2:30080")(), "another node's port hides no pod")
				assert.Equal(t, "server 10.77.0.2", n.hosts["ams"].connect(protocol, "10.77.0.2:30080")())
				assert.Equal(t, "server 10.87.0.10", server.connect(protocol, clusterIP)(), "hairpin")
				assert.Contains(t, client.connect(protocol, "10.87.0.10:81")(), "refused")
				assert.Contains(t, n.hosts["ams"].connect(protocol, "127.0.0.1:30080")(), "refused")
			}
			n.hosts["ams"].serve("host", ":30080")
			n.hosts["ams"].serve("host", ":80")
			assert.Equal(t, "host 192.0.2.9", n.outside.connect("tcp", "192.0.2.1:30080")(), "a program of the host keeps its port")
			assert.Equal(t, "server 10.77.0.1", n.outside.connect("tcp", "198.51.100.7:80")(), "but gets no Service's address")
		})
	}
}

func TestConnectionsFollowReadiness(t *testing.T) {
	n := newNetwork(t)
	client, _ := n.run("client", "ams", false)
	early := n.outside.connect("udp", "192.0.2.1:30080")
	require.Contains(t, early(), "refused")
	key := n.service("web", web)
	n.sync()
	for _, from := range []space{client, n.hosts["ams"].space, n.outside} {
		require.Contains(t, from.connect("tcp", clusterIP)(), "refused")
	}
	require.Contains(t, client.connect("udp", clusterIP)(), "refused")

	n.run("one", "fra", true)
	require.Contains(t, early(), "one ", "a flow that is older than its Service")
	tcp, udp := client.connect("tcp", clusterIP), client.connect("udp", clusterIP)
	require.Contains(t, udp(), "one ")

	n.run("two", "ams", true)
	servers := func() int {
		seen := map[string]bool{}
		for range 40 {
			answer := client.connect("tcp", clusterIP)()
			require.Regexp(t, "^(one|two) ", answer)
			seen[answer] = true
		}
		return len(seen)
	}
	require.Equal(t, 2, servers())
	n.service("web", web+", sessionAffinity: ClientIP")
	n.sync()
	require.Equal(t, 1, servers())

	n.service("web", web+", trafficDistribution: PreferSameNode")
	n.run("three", "fra", true)
	require.Contains(t, client.connect("udp", clusterIP)(), "two ")
	require.Contains(t, udp(), "one ", "a flow stays with a ready pod")

	n.ready("one", false)
	n.sync()
	require.Contains(t, tcp(), "one ")
	require.Contains(t, udp(), "two ")
	require.Contains(t, early(), "two ")

	n.commit(state.ChangeObjects{Delete: []state.ObjectRef{{Key: key}}})
	n.sync()
	require.Contains(t, early(), "refused")
	exists, err := nft.Exists(int(n.hosts["ams"].ns), Table)
	require.NoError(t, err)
	require.False(t, exists)
}

func TestATerminatingPodServesWhileNoOtherCan(t *testing.T) {
	n := newNetwork(t)
	n.service("web", web)
	n.run("old", "ams", true)
	n.run("new", "fra", false)
	only := func(want, why string) {
		n.sync()
		for range 10 {
			require.Contains(t, n.outside.connect("tcp", clusterIP)(), want+" ", why)
		}
	}
	n.commit(state.MarkDeleting{Name: "old"})
	only("old", "no other is ready")
	n.ready("new", true)
	only("new", "it is ready")
	n.lost = "fra"
	only("old", "the other's node is lost")
	n.lost = ""
	n.service("web", web+", internalTrafficPolicy: Local")
	only("old", "no other is on this node")
}

func TestConnectionsSurviveARestartAndFlushes(t *testing.T) {
	n := newNetwork(t)
	n.service("web", web)
	n.run("one", "fra", true)
	n.run("two", "fra", true)
	client, _ := n.run("client", "ams", false)
	ams := n.hosts["ams"]
	for what, disturb := range map[string]func() error{
		"restart":   func() error { ams.loop = New(n.config("ams", int(ams.ns))); return nil },
		"table":     func() error { return nft.Remove(int(ams.ns), Table) },
		"conntrack": func() error { return netlink.ConntrackTableFlush(netlink.ConntrackTable) },
	} {
		for range 4 {
			ask := client.connect("tcp", clusterIP)
			before := ask()
			require.Regexp(t, "^(one|two) ", before)
			require.NoError(t, ams.do(disturb))
			n.sync()
			require.Equal(t, before, ask(), what)
		}
	}
}

func TestAnOldTableFromASavedRulesetIsReplaced(t *testing.T) {
	n := newNetwork(t)
	nftables := func(args string) {
		require.NoError(t, n.hosts["ams"].do(exec.Command("sh", "-ec", "nft "+args).Run))
	}
	n.service("web", web)
	n.sync()
	saved := t.TempDir() + "/ruleset"
	nftables("list ruleset >" + saved)
	n.run("one", "fra", true)
	nftables("flush ruleset")
	nftables("-f " + saved)
	n.sync()
	require.Contains(t, n.outside.connect("tcp", "192.0.2.1:30080")(), "one ")
}

// Operators save their firewall with nft list ruleset. One rule that nft can't read back would leave the host without any.
func TestASavedRulesetLoads(t *testing.T) {
	n := newNetwork(t)
	n.service("web", web+", externalTrafficPolicy: Local")
	n.service("sticky", "sessionAffinity: ClientIP, ports: [{port: 80}, {port: 81, targetPort: absent}]")
	n.run("one", "ams", true)
	n.run("two", "fra", true)
	n.hosts["ams"].reload()
	require.Regexp(t, "^(one|two) ", n.outside.connect("tcp", clusterIP)())
	require.Equal(t, "one 192.0.2.9", n.outside.connect("tcp", "192.0.2.1:30080")())
}

// The client's packets pass its node twice: on their way to the old owner, and diverted back.
func TestAnEndpointMovesToItsClientsNode(t *testing.T) {
	n := newNetwork(t)
	n.service("web", web)
	n.run("server", "fra", true)
	client, addr := n.run("client", "ams", false)
	n.prepare("server", "ams").serve("moved", ":8080")
	cutover, err := n.hosts["fra"].router.Cutover("server", "ams")
	require.NoError(t, err)
	require.NoError(t, cutover.Divert())
	assert.Equal(t, "moved "+addr, client.connect("tcp", clusterIP)())
	assert.Equal(t, "moved 10.77.0.1", n.outside.connect("tcp", "192.0.2.1:30080")())
}

// crowd returns a client, and the addresses of count Services. Port 80 of each is served, and port 81 is closed in the pod.
func crowd(t testing.TB, count int) (n *network, client space, addrs []netip.Addr) {
	n = newNetwork(t)
	for i := range count {
		key := n.service(fmt.Sprint("s", i), "ports: [{port: 80, targetPort: 8080}, {port: 81}]")
		at, _ := n.View().ServiceAddress(key)
		addrs = append(addrs, at.ClusterIP)
	}
	n.run("one", "ams", true)
	n.run("two", "ams", true)
	client, _ = n.run("client", "ams", false)
	return n, client, addrs
}

func TestAThousandServicesAreUpdatedInPlace(t *testing.T) {
	n, client, addrs := crowd(t, 1000)
	change, err := nft.Edit(int(n.hosts["ams"].ns), Table)
	require.NoError(t, err)
	newRuleset(change).regularChain("witness")
	require.NoError(t, change.Conn.Flush())

	n.ready("one", false)
	n.sync()
	for some := range slices.Chunk(addrs, 20) {
		require.Contains(t, client.connect("tcp", some[0].String()+":80")(), "two ")
	}
	_, err = change.Conn.ListChain(change.Table, "witness")
	require.NoError(t, err, "the table was replaced")
	_, err = change.Conn.ListChain(change.Table, "pick-2")
	require.Error(t, err, "an unused chain stayed")
}

// BenchmarkFirstPacket times a SYN through a Service and the pod's reset, both of which the kernel handles within connect. It
// alternates between two hosts, so that load affects both alike, and reports medians.
func BenchmarkFirstPacket(b *testing.B) {
	var (
		clients [2]space
		addrs   [2][]netip.Addr
		times   [2][]time.Duration
	)
	for i, count := range []int{10, 1000} {
		_, clients[i], addrs[i] = crowd(b, count)
	}
	for b.Loop() {
		for i, client := range clients {
			require.NoError(b, client.do(func() error {
				for range 100 {
					fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM, 0)
					if err != nil {
						return err
					}
					to, start := &unix.SockaddrInet4{Addr: addrs[i][len(times[i])%len(addrs[i])].As4(), Port: 81}, time.Now()
					err = unix.Connect(fd, to)
					times[i] = append(times[i], time.Since(start))
					if _ = unix.Close(fd); !errors.Is(err, unix.ECONNREFUSED) {
						return fmt.Errorf("want a reset: %w", err)
					}
				}
				return netlink.ConntrackTableFlush(netlink.ConntrackTable)
			}))
		}
	}
	median := func(all []time.Duration) float64 { slices.Sort(all); return float64(all[len(all)/2]) }
	few, many := median(times[0]), median(times[1])
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(few, "ns/10-services")
	b.ReportMetric(many, "ns/1000-services")
	b.ReportMetric(many/few, "ratio")
}

func TestTheResultOfEachChangeIsReported(t *testing.T) {
	const noSuchDescriptor = 1 << 30
	var results []error
	loop := New(Config{NetNS: noSuchDescriptor, Applied: func(err error) { results = append(results, err) }})
	err := loop.Apply(t.Context(), Plan{})
	require.ErrorContains(t, err, "writing the nftables table")
	require.Equal(t, []error{err}, results)
}
