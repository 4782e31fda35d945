package metrics

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/gossip"
	"github.com/drover-mesh/drover/agent/internal/telemetry/observe"
	"github.com/drover-mesh/drover/state"
)

func TestMeshAndPods(t *testing.T) {
	n := startNode(t)
	n.set(func() {
		n.members = []gossip.Member{{Node: "ams", State: gossip.Alive}, {Node: "fra", State: gossip.Alive}, {Node: "removed", State: gossip.Dead}}
		n.pods = []api.Pod{
			{Name: "redis", UID: "fenced", Phase: api.PodFrozen, Containers: []api.Container{{State: "Frozen", Restarts: 2}, {State: "Frozen", Restarts: 1}}},
			{Name: "plain", Phase: api.PodRunning},
			{Name: "unread", Phase: api.PodPending, Containers: []api.Container{{}}},
		}
	})
	n.Failovers.FailedOver(state.OriginStandby)
	n.await(map[string]float64{
		"drover_raft_has_leader": 1, "drover_raft_is_leader": 0, "drover_raft_term": 3, "drover_raft_voters": 3, "drover_raft_voters_alive": 2,
		"drover_gossip_members{state=alive}": 2, "drover_gossip_members{state=dead}": 0, "drover_gossip_members{state=unknown}": 1,
		"drover_peer_rtt_seconds{peer=ams,peer_site=ams}": 0.05, "drover_certificate_expiry_timestamp_seconds{certificate=node}": float64(n.identity.Expires.Unix()),
		"drover_bgp_sessions{state=established}": 2, "drover_bgp_sessions{state=down}": 1, "drover_bgp_routes": 7,
		"drover_lease_required": 1, "drover_lease_remaining_seconds": 0, "drover_fenced_pods": 1,
		"drover_pods{phase=Frozen}": 1, "drover_pods{phase=Running}": 1, "drover_pods{phase=Failed}": 0,
		"drover_container_restarts_total{pod=redis}": 3, "drover_container_restarts_total{pod=plain}": 0,
		"drover_failovers_total{origin=standby}": 1, "drover_failovers_total{origin=image}": 0,
		"drover_packets_held_total": 9, "drover_packets_dropped_total{reason=queue_full}": 2, "drover_packets_dropped_total{reason=aborted}": 1,
		"drover_store_used_bytes{kind=images}": 7, "drover_store_used_bytes{kind=kept}": 5, "drover_store_limit_bytes": 1 << 30,
	})
	assert.NotContains(t, n.scrape(), "drover_peer_rtt_seconds{peer=nyc,peer_site=nyc}", "it is not alive")
	assert.NotContains(t, n.scrape(), "drover_container_restarts_total{pod=unread}", "unknown is not 0")
}

func TestOnlyAServerThatCanTellReportsUnhealthyObjects(t *testing.T) {
	const count = "drover_unhealthy_objects{reason=NoEndpoints}"
	n := startNode(t)
	assert.NotContains(t, n.scrape(), count, "unknown is not 0")
	n.set(func() {
		n.sick = map[string][]api.UnhealthyObject{api.UnhealthyShortOfPods: {{Kind: "Deployment", Namespace: "shop", Name: "web"}}}
	})
	assert.Subset(t, n.scrape(), map[string]float64{
		count: 0, "drover_unhealthy_objects{reason=ShortOfPods}": 1, "drover_object_unhealthy{kind=Deployment,name=web.shop,reason=ShortOfPods}": 1,
	})
	n.set(func() { n.status.Voters = []string{"ams"} })
	assert.NotContains(t, n.scrape(), count)
}

func TestLeaderChangesBetweenScrapesAreCounted(t *testing.T) {
	n := startNode(t)
	for _, leader := range []string{"ams", "", "ams", "nyc", "", "ams"} {
		n.set(func() { n.status.Leader = leader })
		n.changed <- struct{}{}
		n.changed <- struct{}{} // the first has been handled
	}
	assert.EqualValues(t, 2, n.scrape()["drover_raft_leader_changes_total"])
}

func TestStandbyLagAppearsWithTheFirstStandby(t *testing.T) {
	n := startNode(t)
	n.apply(state.Replicate{UID: "u-plain", Standby: &state.Standby{Every: 30 * time.Second}})
	got := n.scrape()
	assert.EqualValues(t, 30, got["drover_standby_interval_seconds{pod=plain}"])
	assert.NotContains(t, got, "drover_standby_lag_seconds{pod=plain}")

	n.apply(state.KeepStandby{UID: "u-plain", Epoch: 1, Owner: "fra", Node: "nyc", Checkpoint: "c", Taken: time.Now().Add(-time.Hour)})
	assert.InDelta(t, 3600, n.scrape()["drover_standby_lag_seconds{pod=plain}"], 600)
}

func TestScrapeDoesNotWaitForLocksOrScans(t *testing.T) {
	n := startNode(t)
	n.set(func() { n.pods = []api.Pod{{Name: "redis", Phase: api.PodRunning}} })
	n.slow.Lock()
	for range 3 {
		got := n.scrape()
		assert.Contains(t, got, "drover_raft_term")
		assert.NotContains(t, got, "drover_pods{phase=Running}", "unknown is not 0")
		assert.NotContains(t, got, "drover_store_used_bytes{kind=images}")
	}
	n.slow.Unlock()
	known := map[string]float64{"drover_pods{phase=Running}": 1, "drover_store_used_bytes{kind=images}": 7}
	n.await(known)

	n.slow.Lock()
	defer n.slow.Unlock()
	assert.Subset(t, n.scrape(), known, "the previous sample")
}

func TestStoreIsScannedSeldomAndNotDuringAMove(t *testing.T) {
	n := startNode(t)
	n.apply(state.Reserve{Migration: "m-1", Pod: "plain", Source: "fra", Target: "nyc"})
	assert.Nil(t, n.store.scan(t.Context(), nil))

	idle := startNode(t)
	first := idle.store.scan(t.Context(), nil)
	assert.Same(t, first, idle.store.scan(t.Context(), first))
	first.next = time.Now()
	idle.store.scan(t.Context(), first)
	assert.Equal(t, 2, idle.scans)
}

func TestSeriesAreBoundedInALargeMesh(t *testing.T) {
	n := startNode(t)
	var members []gossip.Member
	for i := range 1000 {
		name := fmt.Sprintf("node-%04d", i)
		n.apply(state.RegisterNode{Node: state.Node{Name: name, Site: fmt.Sprint("site-", i/50), Addr: netip.MustParseAddrPort("10.77.1.1:7400")}})
		members = append(members, gossip.Member{Node: name, State: gossip.Alive})
	}
	var pods []api.Pod
	for i := range 300 {
		name := fmt.Sprint("pod-", i)
		n.apply(state.CreatePod{
			Name: name, UID: name, Node: "fra", Manifest: []byte("{}"), Standby: &state.Standby{Every: time.Minute},
			Containers: []state.Container{{Name: "main", Layers: []state.Digest{state.Digest("sha256:" + strings.Repeat("a", 64))}}},
		})
		n.apply(state.KeepStandby{UID: name, Epoch: 1, Owner: "fra", Node: "nyc", Checkpoint: "c", Taken: time.Now().Add(-time.Duration(i) * time.Second)})
		pods = append(pods, api.Pod{Name: name, Phase: api.PodRunning, Containers: []api.Container{{State: "Running", Restarts: i}}})
		startMove(n, name).Memory(observe.Memory{Unsent: 1})
	}
	sick := map[string][]api.UnhealthyObject{}
	for _, reason := range []string{api.UnhealthyFailed, api.UnhealthyShortOfPods, api.UnhealthyNoEndpoints, api.UnhealthyNotReady} {
		for i := range 1000 {
			sick[reason] = append(sick[reason], api.UnhealthyObject{Kind: "Job", Name: fmt.Sprint("job-", i)})
		}
	}
	n.set(func() { n.sick = sick })
	n.set(func() { n.members, n.pods = append(members, gossip.Member{Node: "nyc", State: gossip.Alive}), pods })
	n.await(map[string]float64{"drover_pods{phase=Running}": 300, "drover_store_used_bytes{kind=images}": 7, "drover_container_restarts_total{pod=pod-299}": 299})

	got := n.scrape()
	assert.LessOrEqual(t, len(got), 1000, "docs/reference/metrics.md promises that")
	assert.EqualValues(t, 1000, got["drover_unhealthy_objects{reason=Failed}"], "the count has no limit")
	assert.Contains(t, got, "drover_standby_lag_seconds{pod=pod-299}", "the most overdue")
	assert.Contains(t, got, "drover_peer_rtt_seconds{peer=nyc,peer_site=nyc}", "a server")
	for site := range 20 {
		assert.Contains(t, got, fmt.Sprintf("drover_peer_rtt_seconds{peer=node-%04d,peer_site=site-%d}", 50*site, site))
	}
}

func TestReadinessSaysWhyNot(t *testing.T) {
	n := startNode(t)
	notReady := func(why string) {
		t.Helper()
		status, body := n.get("/readyz")
		assert.Equal(t, http.StatusServiceUnavailable, status)
		assert.Contains(t, body, why)
		assert.Zero(t, n.scrape()["drover_ready"])
		status, _ = n.get("/healthz")
		assert.Equal(t, http.StatusOK, status, "a restart would not help")
	}
	notReady("has not registered")

	close(n.caughtUp)
	status, body := n.get("/readyz")
	assert.Equal(t, http.StatusOK, status, body)
	assert.EqualValues(t, 1, n.scrape()["drover_ready"])

	n.set(func() { n.status.LastContact = time.Minute })
	notReady("last heard from a server 1m0s ago")
	n.set(func() { n.machine = state.New() })
	notReady("removed from the mesh")
	n.set(func() { n.status.Leader = "" })
	notReady("no leader")
}

func TestHungAgentIsUnhealthy(t *testing.T) {
	n := startNode(t)
	n.set(func() { n.hangs = context.DeadlineExceeded })
	status, body := n.get("/healthz")
	assert.Equal(t, http.StatusServiceUnavailable, status)
	assert.Contains(t, body, "does not respond")
}

func TestConcurrentScrapesAreLimited(t *testing.T) {
	n := startNode(t)
	n.Moves.mu.Lock() // every scrape that is admitted waits here
	statuses := make(chan int)
	for range maxScrapes + 1 {
		go func() {
			status, _ := n.get("/metrics")
			statuses <- status
		}()
	}
	assert.Equal(t, http.StatusServiceUnavailable, <-statuses)
	status, _ := n.get("/healthz")
	assert.Equal(t, http.StatusOK, status)
	n.Moves.mu.Unlock()
	for range maxScrapes {
		assert.Equal(t, http.StatusOK, <-statuses)
	}
}

func TestListenErrorsSayWhatToDo(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	first, err := Open(testConfig(t, "127.0.0.1:0"), "v1", NewCounters(), Sources{}, log)
	require.NoError(t, err)
	taken := testConfig(t, first.listener.Addr().String())
	_, err = Open(taken, "v1", NewCounters(), Sources{}, log)
	require.ErrorContains(t, err, "serving metrics on "+taken.Metrics.Listen.String()+": the port is in use")
	assert.Contains(t, api.AsError(err).Cure, "metrics.listen")

	require.NoError(t, first.Close())
	second, err := Open(taken, "v1", NewCounters(), Sources{}, log)
	require.NoError(t, err)
	require.NoError(t, second.Close())

	taken.Metrics.Listen = netip.AddrPort{}
	off, err := Open(taken, "v1", NewCounters(), Sources{}, log)
	require.NoError(t, err)
	assert.Nil(t, off.listener)
}
