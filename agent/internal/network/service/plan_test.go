package service

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	"sigs.k8s.io/yaml"

	"github.com/drover-mesh/drover/agent/gossip"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/network/catalog"
	"github.com/drover-mesh/drover/state"
)

// mesh is the state of the nodes ams, fra and nyc, at 10.77.0.1 to 10.77.0.3.
type mesh struct {
	agenttest.Instant
	t       testing.TB
	rtt     map[string]time.Duration
	members []gossip.Member
	lost    string
	needs   state.Needs // of the next pods
}

func newMesh(t testing.TB) *mesh {
	m := &mesh{Instant: agenttest.Instant{Machine: state.New()}, t: t, rtt: map[string]time.Duration{}}
	m.commit(state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")})
	for i, name := range []string{"ams", "fra", "nyc"} {
		m.commit(state.RegisterNode{Node: state.Node{
			Name: name, Site: name, Addr: netip.MustParseAddrPort(fmt.Sprintf("10.77.0.%d:7400", i+1)), Version: state.VersionWithLevel("v1", state.LevelWorkloads),
		}})
	}
	m.commit(state.RaiseFeatureLevel{Level: state.LevelNetwork})
	m.commit(state.SetNetwork{Network: state.Network{LoadBalancerPool: []netip.Prefix{netip.MustParsePrefix("198.51.100.7/32")}}})
	return m
}

func (m *mesh) commit(c state.Command) state.Result {
	m.t.Helper()
	r := m.Machine.Apply(c)
	require.True(m.t, r.OK, r.Reason)
	return r
}

func (m *mesh) config(node string, netns int) Config {
	return Config{
		Node: node, NetNS: netns, State: m, Catalog: new(catalog.Cache), Lost: func(node string) bool { return node == m.lost },
		Members: func() []gossip.Member { return m.members }, RTT: func(node string) time.Duration { return m.rtt[node] },
	}
}

// pod adds a ready pod that every Service selects.
func (m *mesh) pod(name, node string) netip.Addr {
	r := m.commit(state.CreatePod{
		Name: name, UID: name, Node: node, Needs: m.needs, Manifest: []byte(`{"metadata":{"labels":{"app":"web"}}}`),
		Containers: []state.Container{{Name: "main", Layers: []state.Digest{state.Digest("sha256:" + strings.Repeat("a", 64))}}},
	})
	m.ready(name, true)
	return r.Pod.Addr
}

func (m *mesh) ready(name string, ready bool) {
	pod, _ := m.View().Pod(name)
	m.commit(state.ReportReadiness{Node: pod.Node, Pods: []state.Readiness{{UID: pod.UID, Epoch: pod.Epoch, Ready: ready}}})
}

// service creates or updates a Service.
func (m *mesh) service(name, spec string) state.ObjectKey {
	manifest, err := yaml.YAMLToJSON([]byte("spec: {selector: {app: web}, " + spec + "}"))
	require.NoError(m.t, err)
	o := state.Object{Kind: state.ObjectService, Namespace: "default", Name: name, UID: name, Manifest: manifest}
	old, _ := m.View().Object(o.Key())
	o.Generation = old.Generation
	m.commit(state.ChangeObjects{Put: []state.Object{o}})
	return o.Key()
}

const web = `type: LoadBalancer, clusterIP: 10.87.0.10, ports: [
	{name: t, port: 80, targetPort: 8080, nodePort: 30080}, {name: u, protocol: UDP, port: 80, targetPort: 8080, nodePort: 30080}]`

func TestWhichEndpointsGetNewConnections(t *testing.T) {
	const ms = time.Millisecond
	m := newMesh(t)
	p := &planner{Config: m.config("ams", 0)}
	names := map[netip.Addr]string{m.pod("f", "fra"): "f", m.pod("n", "nyc"): "n"}
	chosen := func() (all string) {
		for _, to := range p.plan(m.View()).frontends[frontend{netip.MustParseAddr("10.87.0.10"), unix.IPPROTO_TCP, 80, false}].preferred {
			all += names[to.Addr()]
		}
		return all
	}
	require.Zero(t, p.plan(m.View()), "no Service, no table")

	m.service("web", web+", trafficDistribution: PreferClose")
	for _, step := range []struct {
		fra, nyc  time.Duration
		want, why string
	}{
		{0, 0, "fn", "nothing is measured"},
		{0, 90 * ms, "n", "an unmeasured node counts as far"},
		{40 * ms, 90 * ms, "f", "the nearest"},
		{40 * ms, 49 * ms, "fn", "about equal"},
		{38 * ms, 53 * ms, "fn", "jitter changes nothing"},
		{80 * ms, 49 * ms, "n", "a real change does"},
	} {
		m.rtt["fra"], m.rtt["nyc"] = step.fra, step.nyc
		require.Equal(t, step.want, chosen(), step.why)
	}
	m.members = []gossip.Member{{Node: "nyc", State: gossip.Left}}
	require.Equal(t, "n", chosen(), "pods run on while their agent is stopped")
	m.members[0].State = gossip.Dead
	require.Equal(t, "f", chosen())
	m.ready("f", false)
	require.Equal(t, "n", chosen(), "a dead node is the last resort")

	m.members, m.rtt["fra"] = nil, ms
	m.ready("f", true)
	names[m.pod("a", "ams")] = "a"
	for extra, want := range map[string][2]string{ // with and without the local pod
		"":                                    {"afn", "fn"},
		"trafficDistribution: PreferSameZone": {"af", "f"},
		"trafficDistribution: PreferSameNode": {"a", "f"},
		"internalTrafficPolicy: Local":        {"a", ""},
	} {
		m.service("web", web+", "+extra)
		m.ready("a", true)
		require.Equal(t, want[0], chosen(), extra)
		m.ready("a", false)
		require.Equal(t, want[1], chosen(), extra)
	}
}

func TestAStoredServiceWithSourceRangesIsNotPublished(t *testing.T) {
	m := newMesh(t)
	p := &planner{Config: m.config("ams", 0)}
	m.service("web", web)
	require.Len(t, p.plan(m.View()).frontends, 6)
	m.service("web", web+", loadBalancerSourceRanges: [192.0.2.0/24]")
	require.Len(t, p.plan(m.View()).frontends, 2)
}
