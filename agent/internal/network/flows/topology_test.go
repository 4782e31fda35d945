package flows

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/sys/conntrack"
	"github.com/drover-mesh/drover/state"
)

var testPod = netip.MustParseAddr("10.244.1.5")

// testMesh has the clusters east, with ams and nyc, and west, with fra.
func testMesh(t testing.TB) *agenttest.Instant { return meshSharing(t, netip.Prefix{}) }

// meshSharing is testMesh with that network for the fixed pods of both clusters.
func meshSharing(t testing.TB, shared netip.Prefix) *agenttest.Instant {
	commands := []state.Command{state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")}}
	var joins []state.Command
	for i, n := range [][3]string{{"ams", "east", "10.244.1.0/24"}, {"nyc", "east", "10.244.2.0/24"}, {"fra", "west", "10.245.1.0/24"}} {
		own := netip.MustParsePrefix(n[2])
		addr := netip.MustParseAddrPort(fmt.Sprintf("10.77.%d.1:7400", i+1))
		commands = append(commands, state.RegisterNode{Node: state.Node{Name: n[0], Site: n[0], Addr: addr, Version: state.VersionWithLevel("v1", state.LevelSharedNetworks)}})
		joins = append(joins, state.JoinCluster{Node: n[0], Kubernetes: state.KubernetesNode{
			Cluster: n[1], ClusterUID: n[1], Name: n[0], ClusterCIDRs: []netip.Prefix{netip.PrefixFrom(own.Addr(), 16).Masked()}, PodCIDRs: []netip.Prefix{own},
			SharedCIDR: shared,
		}})
	}
	m := state.New()
	for _, c := range append(append(commands, state.RaiseFeatureLevel{Level: state.LevelSharedNetworks}), joins...) {
		r := m.Apply(c)
		require.True(t, r.OK, r.Reason)
	}
	return &agenttest.Instant{Machine: m}
}

// hostMesh is a new mesh of the plain hosts ams, fra and nyc. The pods client and server run on ams.
func hostMesh(t testing.TB) *agenttest.Instant {
	commands := []state.Command{state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16"), PodCIDR6: netip.MustParsePrefix("fd00:10:88::/64")}}
	for i, name := range []string{"ams", "fra", "nyc"} {
		addr := netip.MustParseAddrPort(fmt.Sprintf("10.77.%d.1:7400", i+1))
		commands = append(commands, state.RegisterNode{Node: state.Node{Name: name, Site: name, Addr: addr, Version: state.VersionWithLevel("v1", state.LevelNetwork)}})
	}
	commands = append(commands, state.RaiseFeatureLevel{Level: state.LevelNetwork, NewMesh: true})
	containers := []state.Container{{Name: "main", Layers: []state.Digest{state.Digest("sha256:" + strings.Repeat("a", 64))}}}
	for _, name := range []string{"client", "server"} {
		commands = append(commands, state.CreatePod{Name: name, UID: name, Node: "ams", Manifest: []byte(`{}`), Containers: containers})
	}
	m := state.New()
	for _, c := range commands {
		r := m.Apply(c)
		require.True(t, r.OK, r.Reason)
	}
	return &agenttest.Instant{Machine: m}
}

func image(mark uint32, addresses ...string) []byte {
	var a [4]netip.AddrPort
	for i := range a {
		a[i] = netip.MustParseAddrPort(addresses[i])
	}
	data, _ := json.Marshal(conntrack.Flow{
		Protocol: unix.IPPROTO_TCP, Orig: conntrack.Tuple{Src: a[0], Dst: a[1]}, Reply: conntrack.Tuple{Src: a[2], Dst: a[3]}, State: conntrack.Established, Mark: mark,
	})
	return data
}

const viaAms, podPort, service, backend, outside = 10<<24 | 77<<16 | 1<<8 | 1, "10.244.1.5:4000", "10.96.0.2:80", "10.244.2.6:80", "192.0.2.1:80"

func TestAPeerCanOnlySendThePodsOwnConnections(t *testing.T) {
	here := topologyOf(testMesh(t).View(), "fra", testPod)
	all, err := here.parse(append(image(0, podPort, service, backend, podPort), image(viaAms, outside, podPort, podPort, outside)...))
	require.NoError(t, err)
	require.Len(t, all, 2)
	for name, data := range map[string][]byte{
		"another pod's":            image(0, "10.244.1.6:4000", service, backend, "10.244.1.6:4000"),
		"another pod's, anchored":  image(viaAms, "10.244.1.6:4000", outside, outside, "10.244.1.6:4000"),
		"a capture of a Service":   image(0, "10.245.1.6:4000", service, podPort, "10.245.1.6:4000"),
		"another source":           image(0, podPort, service, backend, "10.245.1.6:4000"),
		"to the node's loopback":   image(0, podPort, service, "127.0.0.1:10248", podPort),
		"an anchor that's no node": image(7, podPort, outside, outside, podPort),
		"an anchor and NAT":        image(viaAms, podPort, service, outside, podPort),
		"IPv6":                     image(viaAms, podPort, "[fd00::1]:80", "[fd00::1]:80", podPort),
	} {
		_, err := here.parse(data)
		require.ErrorContains(t, err, "is not one of the pod's", name)
	}
}

func TestPlainFlowsGiveWayAtTheLimit(t *testing.T) {
	here := (&Carrier{Node: "ams", State: hostMesh(t)}).around(state.Pod{Addr: testPod})
	asks := conntrack.Tuple{Src: netip.MustParseAddrPort(podPort), Dst: netip.MustParseAddrPort(outside)}
	plain := conntrack.Flow{Protocol: unix.IPPROTO_UDP, Orig: asks, Reply: asks.Inverse()}
	masqueraded := plain
	masqueraded.Reply.Dst = netip.MustParseAddrPort("10.77.1.1:4000")
	all, omitted := here.carried(append(slices.Repeat([]conntrack.Flow{plain}, maxFlows), masqueraded))
	require.Equal(t, 1, omitted)
	require.EqualValues(t, viaAms, all[0].Mark)
}

func TestNothingIsCarriedUntilAMeshAsks(t *testing.T) {
	mesh := hostMesh(t)
	c := &Carrier{State: mesh}
	require.True(t, c.Carries(state.Pod{}))
	require.True(t, mesh.Machine.Apply(state.SetNetwork{}).OK)
	require.False(t, c.Carries(state.Pod{}))
	var byHand conntrack.Flow
	require.NoError(t, json.Unmarshal(image(0, podPort, outside, outside, "10.77.1.1:4000"), &byHand))
	require.True(t, c.around(state.Pod{Addr: testPod}).foreign(byHand), "its anchor would end with the last Service")
}

func FuzzParse(f *testing.F) {
	here := topologyOf(testMesh(f).View(), "fra", testPod)
	f.Add(image(0, podPort, service, backend, podPort))
	f.Add(image(viaAms, outside, podPort, podPort, outside))
	f.Fuzz(func(t *testing.T, data []byte) {
		all, _ := here.parse(data)
		onHost := here
		onHost.host = true
		more, _ := onHost.parse(data)
		all = append(all, more...)
		for _, flow := range all {
			for _, tuple := range []conntrack.Tuple{flow.Orig, flow.Reply} {
				require.Contains(t, []netip.Addr{tuple.Src.Addr(), tuple.Dst.Addr()}, testPod)
			}
		}
	})
}
