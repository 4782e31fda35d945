package topology

import (
	"context"
	"errors"
	"math"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/telemetry/observe"
	"github.com/drover-mesh/drover/state"
)

type (
	answers = map[string]*droverv1.NodeMeasurements
	flows   = []*droverv1.MeasuredFlow
	pods    = []*droverv1.MeasuredPod
)

func everyone(string) bool { return true }

func nobody(string) bool { return false }

// newMesh has the pod web on ams, and db, which has moved from fra to nyc. ams2 is a Kubernetes node at the site of ams.
func newMesh(t *testing.T) (v state.View, web, db string) {
	t.Helper()
	m := &agenttest.Instant{Machine: state.New()}
	m.Commit(t, state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")})
	for _, name := range []string{"ams", "ams2", "fra", "nyc"} {
		m.Commit(t, state.RegisterNode{Node: state.Node{
			Name: name, Site: name[:3], Addr: netip.MustParseAddrPort("10.77.1.1:7400"), Version: state.VersionWithLevel("v1", state.MaxFeatureLevel),
		}})
	}
	containers := []state.Container{{Name: "main", Layers: []state.Digest{state.Digest("sha256:" + strings.Repeat("a", 64))}}}
	m.Commit(t, state.RaiseFeatureLevel{Level: state.MaxFeatureLevel},
		state.CreatePod{Name: "web", UID: "u1", Manifest: []byte(`{}`), Node: "ams", Containers: containers},
		state.CreatePod{Name: "db", UID: "u2", Manifest: []byte(`{}`), Node: "fra", Containers: containers},
		state.Reserve{Migration: "m1", Pod: "db", Source: "fra", Target: "nyc"}, state.Activate{Migration: "m1", Node: "nyc", Epoch: 2},
		state.JoinCluster{Node: "ams2", Kubernetes: state.KubernetesNode{
			Cluster: "east", ClusterUID: "c1", Name: "ams2", APIService: netip.MustParseAddrPort("10.96.0.1:443"),
			ClusterCIDRs: []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}, PodCIDRs: []netip.Prefix{netip.MustParsePrefix("10.244.1.0/24")},
		}})
	first, _ := m.View().Pod("web")
	second, _ := m.View().Pod("db")
	return m.View(), first.Addr.String(), second.Addr.String()
}

func flow(from, to string, bytes float64) *droverv1.MeasuredFlow {
	return &droverv1.MeasuredFlow{From: from, To: to, BytesPerSecond: bytes, PacketsPerSecond: 1}
}

func cpu(milli int64) *droverv1.Resources { return &droverv1.Resources{CpuMilli: milli} }

func TestAnswersAddUpAcrossAMove(t *testing.T) {
	v, web, db := newMesh(t)
	g := merge(v, nobody, answers{
		"ams": {Flows: flows{flow(web, db, 100), flow("", web, 7)}},
		"fra": {Flows: flows{flow(db, web, 20), flow("", web, 9)}, Pods: pods{{Address: db, Peak: cpu(900)}}},
		"nyc": {Flows: flows{flow(db, web, 3)}, Pods: pods{{Address: db, Now: cpu(5), Peak: cpu(6), StateBytes: 4096}}},
	})
	require.Equal(t, []state.Traffic{
		{Pod: "db", Peer: "web", Bytes: 123, Packets: 3}, {Pod: "web", Via: "fra", Bytes: 9, Packets: 1}, {Pod: "web", Via: "ams", Bytes: 7, Packets: 1},
	}, g.traffic)
	require.Equal(t, map[string]state.Use{"db": {Now: state.Resources{CPU: 5}, Peak: state.Resources{CPU: 900}, State: 4096}}, g.use)

	d := description{v, g, newLinks(v, agenttest.Away(), everyone, gossiped{{"ams", "nyc"}: 80}, nil), &droverv1.GetTopologyRequest{Node: "nyc"}}
	require.Len(t, d.nodeLinks(), 3)
	require.Len(t, d.pods(), 1)
	require.Len(t, d.traffic(), 1)
	require.InDelta(t, 80, d.traffic()[0].GetRttMs(), 0)
	require.True(t, d.traffic()[0].GetCrossSite())
}

func TestAPlainNodeSpeaksOnlyForItsPods(t *testing.T) {
	v, web, db := newMesh(t)
	g := merge(v, nobody, answers{
		"ams": {
			Flows: flows{flow(web, db, math.NaN()), flow(web, db, -1), flow(web, db, math.Inf(1)), flow(web, web, 1), flow(web, "nonsense", 1)},
			Pods:  pods{{Address: web, Now: cpu(-5), Peak: cpu(math.MaxInt64), StateBytes: -1}},
		},
		"nyc": {
			Flows: flows{flow(web, db, 1), flow("10.88.9.9", db, 1)},
			Pods:  pods{{Address: web, Now: cpu(1), Peak: cpu(1)}, {Name: "invented", Address: "10.244.1.9", Now: cpu(1)}},
		},
		"ams2": {Flows: flows{flow("10.244.1.2", web, 5)}, Pods: pods{
			{Name: "cart.shop", Address: "10.244.1.2", Now: cpu(1)},
			{Name: "db", Address: "10.244.1.3", Now: cpu(1)}, {Name: "foreign", Address: "10.244.2.2", Now: cpu(1)},
		}},
	})
	require.Equal(t, []state.Traffic{{Pod: "cart.shop", Peer: "web", Bytes: 5, Packets: 1}}, g.traffic)
	require.Equal(t, map[string]state.Use{"web": {}, "cart.shop": {Now: state.Resources{CPU: 1}}}, g.use)
}

// gossiped has measured milliseconds, and estimates a second for every pair.
type gossiped map[[2]string]int

func (g gossiped) Measured(from, to string) time.Duration {
	return time.Duration(g[[2]string{from, to}]) * time.Millisecond
}

func (gossiped) Estimated(_, _ string) time.Duration { return time.Second }

func TestLinks(t *testing.T) {
	v, _, _ := newMesh(t)
	gossip := gossiped{{"ams", "fra"}: 12, {"fra", "ams"}: 8, {"ams", "nyc"}: 80}
	said := answers{"ams": {RttMs: map[string]float64{"ams2": 1}, Rates: map[string]float64{"fra": 1e6}}, "fra": {RttMs: map[string]float64{"ams2": -3}}}
	open, strict := newLinks(v, agenttest.Away("nyc"), everyone, gossip, said), newLinks(v, agenttest.Away(), nobody, gossip, said)
	for _, c := range []struct {
		why   string
		links links
		a, b  string
		ms    int64
	}{
		{"the shorter of two", open, "ams", "fra", 8}, {"the longer for a plain node", strict, "ams", "fra", 12},
		{"one end is enough", strict, "nyc", "ams", 80}, {"from an answer", open, "ams2", "ams", 1}, {"an estimate", open, "fra", "ams2", 1000},
		{"a dead node", open, "ams", "nyc", 0}, {"no estimate for a dead node", open, "fra", "nyc", 0},
	} {
		rtt, known := c.links.knownRTT(c.a, c.b)
		require.Equal(t, c.ms, rtt.Milliseconds(), c.why)
		require.Equal(t, c.ms > 0, known, c.why)
	}
	rate, _ := open.rate("ams2", "fra")
	require.InDelta(t, 1e6, rate, 0, "from another node of the site")
	_, known := strict.rate("ams2", "fra")
	require.False(t, known)
	_, known = open.rate("fra", "ams")
	require.False(t, known, "a link may be asymmetric")
}

func TestASurveyListsTheNodesThatDoNotAnswer(t *testing.T) {
	v, _, _ := newMesh(t)
	synctest.Test(t, func(t *testing.T) {
		s := takeSurvey(t.Context(), v.Nodes(), agenttest.Away("nyc"), func(ctx context.Context, node string) (*droverv1.NodeMeasurements, error) {
			switch node {
			case "ams2":
				return nil, errors.New("too old")
			case "fra":
				<-ctx.Done()
			}
			return &droverv1.NodeMeasurements{}, ctx.Err()
		})
		require.Len(t, s.answers, 1)
		require.Len(t, s.missing, 3)
		require.Equal(t, "too old", s.missing[0].GetReason())
		require.Equal(t, "it did not answer within 2s", s.missing[1].GetReason())
	})
}

func TestRatesComeFromLongUnhinderedTransfers(t *testing.T) {
	var r Rates
	move := func(limited bool, megabytes int64, ms float64) int {
		recorder := r.ObserveMove(observe.Move{Move: api.Move{To: "fra"}, Limited: limited})
		recorder.Event(api.Event{Round: &api.Round{Bytes: megabytes * 1e6, MS: ms}})
		recorder.End(observe.Result{})
		return int(r.To("fra") / 1e6)
	}
	require.Zero(t, move(false, 2, 5), "it only filled buffers")
	require.Zero(t, move(true, 2, 1000), "a limit is not the link")
	require.Equal(t, 20, move(false, 40, 2000))
	require.Equal(t, 30, move(true, 30, 1000), "the link carries at least that")

	other := r.ObserveMove(observe.Move{})
	for range rateSamples {
		require.Equal(t, 30, move(false, 5, 1000), "it shared the link")
	}
	other.End(observe.Result{})
	for _, want := range []int{30, 30, 5} {
		require.Equal(t, want, move(false, 5, 1000))
	}
}
