//go:build root

package host

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/monitoring"
	"github.com/drover-mesh/drover/test/wan"
	"github.com/drover-mesh/drover/test/workload"
)

// routers gives the sites their kinds of NAT, in order.
func routers(kinds ...string) map[string]lab.Host {
	hosts := map[string]lab.Host{}
	for i, site := range lab.SiteNames(len(kinds)) {
		hosts[site] = lab.Host{NAT: kinds[i]}
	}
	return hosts
}

func behindNAT(t *testing.T, name string, kinds ...string) *mesh {
	t.Helper()
	return ownLab(t, lab.Options{Name: name, Overlay: state.WireGuard, Sites: len(kinds), Hosts: routers(kinds...), Drills: true})
}

// publicRedis starts a Redis on a site, and a client outside that counts through its host port at ams.
func (m *mesh) publicRedis(t *testing.T, site string, manifest []byte, fill int64) *workload.Counter {
	t.Helper()
	m.run(t, site, bytes.Replace(manifest, []byte("resources:"), []byte("ports: [{containerPort: 6379, hostPort: 6380}]\n      resources:"), 1))
	counter, err := workload.NewCounter(t.Context(), m.Dialer(lab.ClientSite), net.JoinHostPort(m.Sites()[0].Address.String(), "6380"))
	require.NoError(t, err)
	require.NoError(t, counter.Fill(t.Context(), fill))
	counter.Start()
	m.requireCounting(t, counter)
	return counter
}

// awaitNodePath waits until the topology shows one of some kinds of path between two nodes, and returns it.
func (m *mesh) awaitNodePath(t *testing.T, a, b string, kinds ...string) (path *droverv1.NodePath) {
	t.Helper()
	eventually(t, fmt.Sprint("the path between ", a, " and ", b, " is ", kinds), func() error {
		topology, err := m.clients["ams"].GetTopology(t.Context(), &droverv1.GetTopologyRequest{Node: a})
		for _, l := range topology.GetLinks() {
			if path = l.GetPath(); l.GetA() == min(a, b) && l.GetB() == max(a, b) && len(topology.GetMissing()) == 0 {
				if slices.Contains(kinds, path.GetKind()) {
					return nil
				}
				return fmt.Errorf("it is %v", path)
			}
		}
		return fmt.Errorf("there is no such link: %w", err)
	})
	return path
}

// The pod has a lease, so a gap of some seconds would freeze it.
func TestMovesOutlastTroubleAtRoutersAndRelays(t *testing.T) {
	m := behindNAT(t, natTroubleName, lab.Cloud, lab.Home, lab.CGNAT, "")
	counter := m.publicRedis(t, "fra", withFailover(workload.Redis), 8<<20)
	for _, site := range []string{"fra", "nyc"} {
		for _, relay := range []string{"ams", "sin"} {
			m.slow(t, site, relay, wan.Rate(40e6))
		}
	}
	ctx, where := t.Context(), []string{"fra", "nyc"}
	for i, trouble := range []struct {
		name string
		do   func(from, to string)
	}{
		{"the source gets another public address", func(from, _ string) { assert.NoError(t, m.Renumber(ctx, from)) }},
		{"the target gets another public address", func(_, to string) { assert.NoError(t, m.Renumber(ctx, to)) }},
		{"both routers forget their connections", func(from, to string) {
			assert.NoError(t, m.FlushNAT(ctx, from))
			assert.NoError(t, m.FlushNAT(ctx, to))
		}},
		{"the source gets another private address", func(from, _ string) {
			m.inSite(t, from, "ip addr flush dev wan0; ip addr add 192.168.1.77/24 dev wan0; ip route add default via 192.168.1.1")
		}},
		{"the relay is killed", func(from, to string) {
			assert.NoError(t, m.KillRelay(m.awaitNodePath(t, from, to, "relayed").GetRelay()))
		}},
		{"the relay is killed, and stays down", func(from, to string) {
			relay := m.awaitNodePath(t, from, to, "relayed").GetRelay()
			m.inSite(t, relay, `nft 'table inet down { chain in { type filter hook input priority 0; udp dport 51822 drop; }; }'`)
			assert.NoError(t, m.KillRelay(relay))
		}},
	} {
		t.Log(trouble.name)
		from, to := where[i%2], where[(i+1)%2]
		strike := on("precopy", api.StepStarted, func() { trouble.do(from, to) })
		_, err := m.migrate(ctx, t, from, "redis", to, strike)
		require.NoError(t, err, trouble.name)
		require.True(t, strike.done)
		m.requireCounting(t, counter)
	}
	m.requireUnharmed(t, counter)
	for _, site := range where {
		log, err := os.ReadFile(m.AgentLog(site))
		require.NoError(t, err)
		require.NotContains(t, string(log), "while this node had no lease")
	}
}

func TestRelayedPathIsShownAndOutlivesTheAgents(t *testing.T) {
	m := behindNAT(t, natShownName, lab.Cloud, lab.Home, lab.CGNAT)
	heard := m.overhear(t, "ams")
	pod := m.run(t, "nyc", workload.Redis)
	counter, err := workload.NewCounter(t.Context(), m.Dialer("fra"), net.JoinHostPort(pod.Address, "6379"))
	require.NoError(t, err)
	counter.Start()
	m.requireCounting(t, counter)
	outside, err := m.Dialer(lab.ClientSite)(t.Context(), "tcp", net.JoinHostPort(pod.Address, "6379"))
	require.NoError(t, err, "the first site is the lab's gateway")
	require.NoError(t, outside.Close())

	const why = "the NAT of nyc changes ports"
	m.awaitOutput(t, "ams", `(?s)ams +fra .* direct\n.*fra +nyc .* relayed by ams: `+why, "topology")
	require.Contains(t, m.do(t, "ams", "migrate", "redis", "--to", "fra", "--dry-run"), "the move is relayed by ams, because "+why)
	require.NotContains(t, m.do(t, "ams", "migrate", "redis", "--to", "ams", "--dry-run"), "relayed")
	require.Contains(t, m.do(t, "nyc", "status"), "node ams is the only relay between servers behind NAT")
	require.Regexp(t, `pod traffic +ok +a pod on nyc answers a ping`, m.do(t, "fra", "doctor"))
	scrape := httpGet(t, m.forwardMetrics(t, "fra"), "/metrics")
	require.Contains(t, monitoring.Served(t, scrape), pathMetric)
	require.Contains(t, string(scrape), `path="relayed",peer="nyc",reason="`+why+`",relay="ams"`)
	require.Regexp(t, `drover_relay_bytes_total\{.*\} [1-9]`, string(httpGet(t, m.forwardMetrics(t, "ams"), "/metrics")))

	require.NoError(t, m.clients["ams"].RotateKeys(t.Context()))
	m.requireCounting(t, counter)
	for _, s := range m.Sites() {
		require.NoError(t, m.KeepAgent(t.Context(), s.Name, false))
		m.kill(t, s.Name)
	}
	require.NoError(t, m.Renumber(t.Context(), "nyc"))
	m.requireCounting(t, counter)
	m.requireUnharmed(t, counter)
	heard.requireSecret()
}

func TestMeshBehindNATReturnsWithoutAQuorum(t *testing.T) {
	m := behindNAT(t, natBootName, lab.Cloud, lab.Home, lab.CGNAT, lab.CGNAT)
	sites := lab.SiteNames(4)
	restart := func(lose func(site string)) {
		for _, site := range sites {
			require.NoError(t, m.Crash(context.WithoutCancel(t.Context()), site))
			lose(site)
		}
		for _, site := range slices.Backward(sites) {
			m.boot(t, site)
		}
		m.awaitWhole(t)
	}
	restart(func(site string) {
		if site != "ams" {
			require.NoError(t, m.Renumber(t.Context(), site))
		}
	})
	counter := m.publicRedis(t, "nyc", workload.Redis, 1<<16)
	m.requireUnharmed(t, counter)
	require.NoError(t, m.clients["ams"].RemovePod(t.Context(), "redis"))

	restart(func(site string) { // every key that the mesh knows is wrong now
		require.NoError(t, os.RemoveAll(filepath.Join(m.Dir(), "sites", site, "lib", "tunnels")))
	})
	counter = m.publicRedis(t, "sin", workload.Redis, 1<<16)
	_, err := m.migrate(t.Context(), t, "ams", "redis", "nyc")
	require.NoError(t, err)
	m.requireUnharmed(t, counter)
}

// The tunnels' packets are larger than that, so the routers cut them into fragments.
func TestMeshBehindNATWorksAtAnMTUOf1280(t *testing.T) {
	link := normal
	link.MTU = 1280
	m := ownLab(t, lab.Options{Name: natNarrowName, Overlay: state.WireGuard, Conditions: link, Hosts: routers(lab.Cloud, lab.Home, lab.CGNAT)})
	counter := m.publicRedis(t, "fra", workload.Redis, 1<<20)
	_, err := m.migrate(t.Context(), t, "ams", "redis", "nyc")
	require.NoError(t, err)
	m.requireUnharmed(t, counter)
}
