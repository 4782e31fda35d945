package metrics

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/gossip"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/traversal"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
	"github.com/drover-mesh/drover/transport"
)

// testNode is the node fra of a mesh of three. It stands in for all [Sources], around a real state machine.
type testNode struct {
	*Service
	t        *testing.T
	identity *transport.Identity
	changed  chan struct{}
	caughtUp chan struct{}
	slow     sync.RWMutex // while it is locked, the pods and the store hang

	mu      sync.Mutex
	machine *state.Machine
	status  quorum.Status
	members []gossip.Member
	pods    []api.Pod
	sick    map[string][]api.UnhealthyObject
	scans   int
	hangs   error
}

func testConfig(t *testing.T, listen string) configs.Config {
	return configs.Config{
		Node: "fra", Site: "de", StateDir: t.TempDir(), PageStore: configs.PageStore{Dir: t.TempDir()}, DiskLimit: 1 << 30,
		Metrics: configs.Metrics{Listen: netip.MustParseAddrPort(listen)},
	}
}

func startNode(t *testing.T) *testNode {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "mesh")
	require.NoError(t, transport.InitMesh(dir, "test", []string{"fra"}))
	identity, err := transport.LoadIdentity(filepath.Join(dir, "fra"))
	require.NoError(t, err)
	n := &testNode{
		t: t, identity: identity, changed: make(chan struct{}), caughtUp: make(chan struct{}),
		machine: agenttest.ThreeNodes(t, "redis").Machine, status: quorum.Status{Leader: "ams", Term: 3, Voters: []string{"ams", "fra", "nyc"}},
	}
	from := Sources{Quorum: n, Gossip: n, Transport: n, Router: n, Pods: n, Fence: n, Store: n, BGP: n, CaughtUp: n.caughtUp, Alive: n.alive}
	from.Unhealthy = func() (all map[string][]api.UnhealthyObject) { n.set(func() { all = n.sick }); return all }
	from.Paths = func(context.Context) (traversal.Status, error) {
		return traversal.Status{Paths: []traversal.Path{{Node: "nyc", Relay: "fra", Reason: "the NAT of nyc changes ports"}}}, nil
	}
	s, err := Open(testConfig(t, "127.0.0.1:0"), "v1", NewCounters(), from, slog.New(slog.NewTextHandler(failOnWarning{t}, &slog.HandlerOptions{Level: slog.LevelWarn})))
	require.NoError(t, err)
	n.Service = s
	ended := make(chan error)
	go func() { ended <- s.Run(t.Context()) }()
	t.Cleanup(func() { assert.NoError(t, <-ended) })
	return n
}

func (*testNode) Sessions(context.Context) []api.BGPSession {
	return []api.BGPSession{{State: "established", Routes: 3}, {State: "established", Routes: 4}, {State: "active"}}
}

// failOnWarning is the log. An invalid or duplicate series only shows there.
type failOnWarning struct{ t *testing.T }

func (w failOnWarning) Write(line []byte) (int, error) {
	w.t.Errorf("%s", line)
	return len(line), nil
}

func (n *testNode) set(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change()
}

func (n *testNode) apply(c state.Command) {
	n.t.Helper()
	n.set(func() {
		r := n.machine.Apply(c)
		require.True(n.t, r.OK, r.Reason)
	})
}

func (n *testNode) get(path string) (status int, body string) {
	n.t.Helper()
	resp, err := http.Get("http://" + n.listener.Addr().String() + path)
	require.NoError(n.t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(n.t, err)
	return resp.StatusCode, string(text)
}

// scrape returns the values by series, without quotes and without the labels node and site.
func (n *testNode) scrape() map[string]float64 {
	n.t.Helper()
	status, text := n.get("/metrics")
	require.Equal(n.t, http.StatusOK, status)
	for _, own := range []string{`node="fra",`, `,site="de"`, `site="de",`, `site="de"`, `"`, `{}`} {
		text = strings.ReplaceAll(text, own, "")
	}
	all := map[string]float64{}
	for line := range strings.Lines(text) {
		if fields := strings.Fields(line); fields[0] != "#" {
			value, err := strconv.ParseFloat(fields[len(fields)-1], 64)
			require.NoError(n.t, err, line)
			all[fields[0]] = value
		}
	}
	return all
}

// await scrapes until the series have those values.
func (n *testNode) await(want map[string]float64) {
	n.t.Helper()
	require.EventuallyWithT(n.t, func(c *assert.CollectT) { assert.Subset(c, n.scrape(), want) }, time.Minute, 5*time.Millisecond)
}

func (n *testNode) Leader() string                        { return n.Status().Leader }
func (n *testNode) Status() (s quorum.Status)             { n.set(func() { s = n.status }); return s }
func (n *testNode) View() (v state.View)                  { n.set(func() { v = n.machine.View() }); return v }
func (n *testNode) Members() (m []gossip.Member)          { n.set(func() { m = n.members }); return m }
func (n *testNode) Watch(context.Context) <-chan struct{} { return n.changed }
func (n *testNode) Lease() state.Lease                    { return state.Lease{} }
func (n *testNode) RTT(string) time.Duration              { return 50 * time.Millisecond }
func (n *testNode) Identity() *transport.Identity         { return n.identity }
func (n *testNode) HoldCounts() route.HoldCounts {
	return route.HoldCounts{Delivered: 9, Overflowed: 2, Dropped: 1}
}

func (n *testNode) FrozenSince(uid string) (time.Time, bool) { return time.Time{}, uid == "fenced" }

func (n *testNode) ListPods(context.Context, bool) (pods []api.Pod, _ error) {
	n.slow.RLock()
	defer n.slow.RUnlock()
	n.set(func() { pods = n.pods })
	return pods, nil
}

func (n *testNode) Usage(context.Context) (api.DiskUsage, error) {
	n.slow.RLock()
	defer n.slow.RUnlock()
	n.set(func() { n.scans++ })
	return api.DiskUsage{Images: 7, Kept: 5}, nil
}

func (n *testNode) alive(ctx context.Context) (err error) {
	n.set(func() { err = n.hangs })
	return cmp.Or(err, ctx.Err())
}
