package state

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state/internal/table"
)

func raiseToNetwork(t *testing.T, m *Machine, newMesh bool) *Machine {
	for i, n := range m.View().Nodes() {
		n.Version, n.Addr = VersionWithLevel("v1", LevelNetwork), netip.MustParseAddrPort(fmt.Sprintf("10.77.%d.1:30400", i))
		must(t, m, RegisterNode{n})
	}
	must(t, m, RaiseFeatureLevel{Level: LevelNetwork, NewMesh: newMesh})
	return m
}

func networkMesh(t *testing.T) *Machine {
	return raiseToNetwork(t, objectMesh(t, "10.88.0.0/16"), true)
}

// service returns the next version of a Service. spec is the inside of a JSON object.
func service(m *Machine, name, spec string) Object {
	o := newObject(ObjectService, DefaultNamespace, name)
	old, _ := m.View().Object(o.Key())
	o.Generation, o.Manifest = old.Generation, []byte(`{"spec":{`+spec+`}}`)
	return o
}

func allocated(m *Machine, name string) ServiceAddress {
	a, _ := m.View().ServiceAddress(ObjectKey{ObjectService, DefaultNamespace, name})
	return a
}

func setPool(texts ...string) SetNetwork {
	return SetNetwork{Network{LoadBalancerPool: prefixes(texts...)}}
}

func setServiceCIDR(text string) SetNetwork {
	return SetNetwork{Network{ServiceCIDR: netip.MustParsePrefix(text)}}
}

func TestAServiceKeepsItsAddressesWhenItChanges(t *testing.T) {
	m := networkMesh(t)
	stored(t, m, service(m, "web", `"type":"NodePort","clusterIP":"10.87.0.9","ports":[{"port":80,"nodePort":30080},{"port":81}]`))
	before := allocated(m, "web")
	require.Equal(t, NodePort{TCP, 80, 30080}, before.NodePorts[0])

	m = reopened(t, m)
	stored(t, m, service(m, "web", `"type":"NodePort","ports":[{"port":79},{"port":80},{"port":81}]`))
	require.Equal(t, "10.87.0.9", allocated(m, "web").ClusterIP.String())
	require.Subset(t, allocated(m, "web").NodePorts, before.NodePorts)
	require.Len(t, allocated(m, "web").NodePorts, 3)

	for _, spec := range []string{`"clusterIP":"None"`, `"clusterIPs":["None"]`, `"type":"ExternalName"`} {
		stored(t, m, service(m, "web", spec))
		require.Zero(t, allocated(m, "web"), spec)
	}
	stored(t, m, service(m, "next", `"type":"NodePort","clusterIP":"10.87.0.9","ports":[{"port":80,"nodePort":30080}]`))
}

func TestServicesThatClashAreRefused(t *testing.T) {
	m := networkMesh(t)
	withHostPort := func(name string, port uint16) CreatePod {
		c := creation(name, "ams")
		c.Needs.HostPorts = []HostPort{{port, TCP, 80}}
		return c
	}
	must(t, m, withHostPort("host", 30001))
	must(t, m, setPool("192.0.2.0/30"))
	stored(t, m, service(m, "web", `"type":"LoadBalancer","clusterIP":"10.87.0.9","ports":[{"port":80,"nodePort":30080}]`))
	m = reopened(t, m)
	for spec, reason := range map[string]string{
		`"clusterIP":"10.87.0.9"`:                         "used by Service web",
		`"clusterIP":"10.96.0.10"`:                        "not in the Service CIDR 10.87.0.0/16",
		`"clusterIP":"::ffff:10.87.0.9"`:                  "not in the Service CIDR",
		`"loadBalancerIP":"192.0.2.0"`:                    "used by Service web",
		`"loadBalancerIP":"192.0.2.4"`:                    "not in the load balancer pool",
		`"ports":[{"nodePort":30080}]`:                    "used by Service web",
		`"ports":[{"nodePort":30001}]`:                    "used by pod host",
		`"ports":[{"nodePort":30400}]`:                    "used by the mesh",
		`"ports":[{"nodePort":22}]`:                       "out of range",
		`"ports":[{"nodePort":70000}]`:                    "invalid",
		`"ports":[{"nodePort":30002},{"nodePort":30002}]`: "used by Service other",
	} {
		refuses(t, m, putObjects(service(m, "other", `"type":"LoadBalancer",`+spec)), reason)
	}
	refuses(t, m, withHostPort("late", 30080), "is a node port of Service web")
	stored(t, m, service(m, "other", `"type":"NodePort","ports":[{"protocol":"UDP","nodePort":30080}]`))
}

func TestTheServiceCIDRFillsUpAndCanGrow(t *testing.T) {
	m := networkMesh(t)
	must(t, m, setServiceCIDR("10.1.0.0/29"))
	var hosts []byte
	for i := range 6 {
		hosts = append(hosts, allocated(m, stored(t, m, service(m, fmt.Sprint("s", i), "")).Name).ClusterIP.As4()[3])
	}
	require.ElementsMatch(t, []byte{1, 2, 3, 4, 5, 6}, hosts)
	refuses(t, m, putObjects(service(m, "last", "")), "no address is left")
	refuses(t, m, setServiceCIDR("10.2.0.0/16"), "Service s0 has the address")
	must(t, m, setServiceCIDR("10.1.0.0/28"))
	stored(t, m, service(m, "last", ""))
}

func TestALoadBalancerWaitsForThePool(t *testing.T) {
	m := networkMesh(t)
	const spec = `"type":"LoadBalancer","allocateLoadBalancerNodePorts":false,"ports":[{"port":80}]`
	must(t, m, putObjects(service(m, "a", spec), service(m, "b", spec), service(m, "named", spec+`,"loadBalancerIP":"192.0.2.0"`)))
	require.True(t, allocated(m, "a").ClusterIP.IsValid())
	require.Empty(t, allocated(m, "a").NodePorts)

	must(t, m, setPool("192.0.2.0/31"))
	require.Equal(t, "192.0.2.0", allocated(m, "named").LoadBalancerIP.String())
	require.Contains(t, allocated(m, "b").Pending, "--load-balancer-pool")
	refuses(t, m, setPool("192.0.2.0/32"), "Service a has the address 192.0.2.1")

	m = reopened(t, m)
	must(t, m, deletion(service(m, "a", "")))
	require.Equal(t, "192.0.2.1", allocated(m, "b").LoadBalancerIP.String())
	require.Empty(t, allocated(m, "b").Pending)
}

func TestAnUpgradeGivesStoredServicesAddresses(t *testing.T) {
	m := objectMesh(t, "10.0.0.0/8")
	must(t, m, putObjects(service(m, "web", ""), service(m, "foreign", `"clusterIP":"10.96.0.10"`)))
	require.Zero(t, allocated(m, "web"))
	refuses(t, m, setPool(), "needs feature level 5")

	raiseToNetwork(t, m, false)
	require.True(t, netip.MustParsePrefix("172.29.0.0/16").Contains(allocated(m, "web").ClusterIP), "the usual range belongs to pods here")
	require.Contains(t, allocated(m, "foreign").Pending, "not in the Service CIDR")
	require.False(t, m.View().Network().Egress)
	require.True(t, networkMesh(t).View().Network().Egress)
}

func TestNetworkSettingsAreChecked(t *testing.T) {
	m := networkMesh(t)
	for text, reason := range map[string]string{
		"10.88.1.0/24": "the pod CIDR", "10.87.1.0/24": "overlaps 10.87.0.0/16", "10.77.1.0/24": "node fra", "169.254.1.0/24": "reserved",
		"192.0.2.1/24": "host bits", "fd00:1::/64": "not an IPv4 prefix",
	} {
		refuses(t, m, setPool(text), reason)
	}
	refuses(t, m, setPool(slices.Repeat([]string{"192.0.2.0/24"}, maxRanges+1)...), "the limit")
	refuses(t, m, setServiceCIDR("10.1.0.0/30"), "too small")

	require.Len(t, reopened(t, m).View().Network().NoMasquerade, 5)
	must(t, m, SetNetwork{Network{NoMasquerade: []netip.Prefix{}}})
	require.Empty(t, reopened(t, m).View().Network().NoMasquerade, "an empty list is not the default")
}

func TestReadinessSurvivesAMoveAndNothingElse(t *testing.T) {
	report := func(node string, epoch uint64, ready bool) Command {
		return ReportReadiness{node, []Readiness{{"web", epoch, ready}}}
	}
	for _, end := range []Command{
		StopPod{Name: "web", UID: "web", Stopped: true}, MarkDeleting{Name: "web"}, DeletePod{"web", "web"}, StartOver{UID: "web", Node: "fra", Epoch: 2},
	} {
		m, create := networkMesh(t), creation("web", "ams")
		create.Failover = FailoverRestart
		for _, c := range []Command{
			create, report("ams", 1, true), Reserve{Migration: "m-1", Pod: "web", Source: "ams", Target: "fra", Epoch: 1}, Activate{"m-1", "fra", 2}, Complete{"m-1", "fra"},
			report("ams", 2, false), report("fra", 1, false),
		} {
			must(t, m, c)
		}
		m = reopened(t, m)
		require.True(t, m.View().PodReady("web"))
		must(t, m, end)
		require.False(t, m.View().PodReady("web"), end.Kind())
		must(t, m, report("fra", 2, true))
		require.False(t, m.View().PodReady("web"), "a late report after %s", end.Kind())
	}
}

func TestATerminatingPodServesButIsNotReady(t *testing.T) {
	for level, serves := range map[FeatureLevel]bool{LevelCopies: false, LevelWorkloads: true} {
		m := upgradedTo(t, networkMesh(t), level)
		for _, c := range []Command{
			creation("web", "ams"), ReportReadiness{"ams", []Readiness{{"web", 1, true}}}, MarkDeleting{Name: "web"},
			ReportReadiness{"ams", []Readiness{{"web", 1, false}}}, // nodes take every terminating pod for unready
		} {
			must(t, m, c)
		}
		m = reopened(t, m)
		require.False(t, m.View().PodReady("web"))
		require.Equal(t, serves, m.View().PodServing("web"))
		must(t, m, DeletePod{"web", "web"})
		require.False(t, m.View().PodServing("web"))
	}
}

func FuzzServicesShareNoAddress(f *testing.F) {
	f.Add(`"type":"LoadBalancer","clusterIP":"10.87.0.9","loadBalancerIP":"192.0.2.1","ports":[{"port":80,"nodePort":30080},{"port":81}]`)
	f.Fuzz(func(t *testing.T, spec string) {
		m := objectMesh(t, "10.88.0.0/16")
		m.Apply(putObjects(service(m, "a", spec), service(m, "b", spec)))
		must(t, raiseToNetwork(t, m, false), setPool("192.0.2.0/31"))
		m.Apply(putObjects(service(m, "c", spec)))
		claims := slices.Concat(allocated(m, "a").claims(), allocated(m, "b").claims(), allocated(m, "c").claims())
		require.Len(t, claims, table.Len(m.t.serviceByClaim))
		require.Equal(t, table.Values(m.t.services), table.Values(reopened(t, m).t.services))
	})
}

func TestServicesNeverCaptureTheAddressesOfNodes(t *testing.T) {
	node := func(addr string) Command {
		return RegisterNode{Node{Name: "new", Site: "eu", Addr: netip.MustParseAddrPort(addr + ":7400"), Version: VersionWithLevel("v1", LevelNetwork)}}
	}
	for _, inside := range []Command{node("10.87.3.4"), node("192.0.2.1"), JoinCluster{"ams", testKubernetesNode("east", "10.87.0.0/17")}} {
		m := networkMesh(t)
		must(t, m, setPool("192.0.2.0/30"))
		web := stored(t, m, service(m, "web", ""))
		refuses(t, m, inside, "Services")

		must(t, m, deletion(web))
		must(t, m, inside)
		stored(t, m, service(m, "web", `"type":"LoadBalancer","ports":[{"port":80}]`))
		require.Empty(t, allocated(m, "web").claims())
		require.Contains(t, allocated(m, "web").Pending, "drover mesh network --service-cidr")
		must(t, m, setServiceCIDR("10.1.0.0/16"))
		require.True(t, allocated(m, "web").ClusterIP.IsValid())
	}
}
