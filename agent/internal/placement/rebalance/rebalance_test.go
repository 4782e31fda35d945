package rebalance

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/moves/group"
	"github.com/drover-mesh/drover/agent/internal/node/events/eventstest"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
)

// mesh is the servers ams, fra and nyc, 50 ms apart. A move only changes the committed state.
type mesh struct {
	agenttest.Instant
	t        *testing.T
	traffic  []state.Traffic
	away     []string
	drill    *api.RunningDrill
	onMove   func(ctx context.Context, pod string) error
	attempts []string // one entry for each group
	queries  int      // that would reach other nodes
}

func newMesh(t *testing.T, level state.FeatureLevel) *mesh {
	m := &mesh{t: t, Instant: agenttest.Instant{Machine: state.New()}, onMove: func(context.Context, string) error { return nil }}
	m.Commit(t, state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")})
	for i, name := range []string{"ams", "fra", "nyc"} {
		addr := netip.MustParseAddrPort(fmt.Sprintf("10.77.%d.1:7400", i))
		m.Commit(t, state.RegisterNode{Node: state.Node{Name: name, Site: name, Addr: addr, Server: true, Version: state.VersionWithLevel("test", level)}})
	}
	m.Commit(t, state.RaiseFeatureLevel{Level: level})
	return m
}

const optIn = `"drover.dev/rebalance":"auto"`

// pod creates a pod on nyc, with clients at ams.
func (m *mesh) pod(name, annotations string, packets float64) {
	m.Commit(m.t, state.CreatePod{
		Name: name, UID: "u-" + name, Node: "nyc", Manifest: fmt.Appendf(nil, `{"metadata":{"labels":{"app":%q},"annotations":{%s}}}`, name, annotations),
		Containers: []state.Container{{Name: "main", Layers: []state.Digest{state.Digest("sha256:" + strings.Repeat("a", 64))}}},
	})
	m.traffic = append(m.traffic, state.Traffic{Pod: name, Via: "ams", Packets: packets, Bytes: 100 * packets})
}

func (m *mesh) Move(ctx context.Context, members []group.Member, _ api.MoveOptions, _ func(string) api.Progress) (report api.GroupReport, err error) {
	var moves []string
	for _, member := range members {
		moves = append(moves, member.Pod.Name+">"+member.Target)
	}
	m.attempts = append(m.attempts, strings.Join(moves, "+"))
	if err := m.onMove(ctx, members[0].Pod.Name); err != nil {
		return report, err
	}
	for _, member := range members {
		p, to, id := member.Pod, member.Target, fmt.Sprint(member.Pod.Name, member.Pod.Epoch)
		m.Commit(m.t, state.Reserve{Migration: id, Pod: p.Name, Source: p.Node, Target: to},
			state.Activate{Migration: id, Node: to, Epoch: p.Epoch + 1}, state.Complete{Migration: id, Node: to})
		report.Members = append(report.Members, api.GroupMember{Pod: p.Name, Outcome: api.MemberMoved, Report: &api.Report{ID: id}})
	}
	return report, nil
}

func (m *mesh) service(node string) *Service {
	return &Service{
		Node: node, Mover: m, Proposer: &cluster.Proposer{State: m}, Log: slog.New(slog.DiscardHandler),
		Config: configs.Rebalance{Auto: true, Sustain: configs.Duration(time.Minute), Cooldown: configs.Duration(10 * time.Minute), MovesPerHour: 10},
		View:   func(context.Context) (state.View, error) { m.queries++; return m.View(), nil },
		Measure: func(context.Context) state.Measurements {
			m.queries++
			return state.Measurements{Traffic: m.traffic, RTT: func(_, _ string) (time.Duration, bool) { return 50 * time.Millisecond, true }}
		},
		Readiness: func() cluster.Readiness { return agenttest.Away(m.away...) }, RunningDrill: func() *api.RunningDrill { return m.drill },
	}
}

// serve returns a client of a service.
func serve(t *testing.T, s *Service) *api.Client {
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	mux := http.NewServeMux()
	mux.Handle(droverv1connect.NewRebalancingHandler(s, api.HandlerConfig{Log: s.Log}.Options()...))
	var serving sync.WaitGroup
	serving.Go(func() { _ = api.Serve(t.Context(), l, mux, s.Log) })
	t.Cleanup(serving.Wait)
	client := api.NewPeerClient(api.PeerClient(func(ctx context.Context, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", l.Addr().String())
	}), "test", s.Node)
	t.Cleanup(client.Close)
	return client
}

func apply(ctx context.Context, c *api.Client, req *droverv1.RebalanceRequest) (report *droverv1.RebalanceReport, err error) {
	err = c.ApplyRebalance(ctx, req, func(p *droverv1.RebalanceProgress) { report = p.GetReport() })
	return report, err
}

func TestPodsThatOnlyGainTogetherMoveAsAGroup(t *testing.T) {
	m := newMesh(t, state.LevelPlacement)
	m.pod("db", "", 0)
	m.pod("web", "", 100)
	m.traffic = append(m.traffic, state.Traffic{Pod: "db", Peer: "web", Packets: 1000})
	s := m.service("ams")
	s.Events = eventstest.NewLog(t)
	c := serve(t, s)

	plan, err := c.PlanRebalance(t.Context(), &droverv1.RebalanceRequest{})
	require.NoError(t, err)
	require.InDelta(t, 2500, plan.GetSteps()[0].GetGainMsPerSecond(), 1)
	require.Empty(t, m.attempts)

	report, err := apply(t.Context(), c, &droverv1.RebalanceRequest{})
	require.NoError(t, err)
	require.EqualValues(t, 2, report.GetMoved())
	require.Len(t, m.attempts, 1)
	require.Len(t, m.View().PodsAt("ams"), 2)
	require.Contains(t, eventstest.Emitted(s.Events)[0], "moved from nyc to ams in a group of 2 to save 2500 ms")

	report, err = apply(t.Context(), c, &droverv1.RebalanceRequest{})
	require.NoError(t, err)
	require.Empty(t, report.GetSteps())
}

func TestRequestsLimitThePlan(t *testing.T) {
	m := newMesh(t, state.LevelPlacement)
	m.pod("a", "", 200)
	m.pod("b", "", 100)
	m.pod("c", `"drover.dev/rebalance":"never"`, 100)
	for req, steps := range map[*droverv1.RebalanceRequest]int{
		{}: 2, {MaxMoves: 1}: 1, {Selector: "app in (b,c)"}: 1, {Namespace: "default"}: 2, {Namespace: "shop"}: 0,
	} {
		plan, err := m.service("nyc").PlanRebalance(t.Context(), req)
		require.NoError(t, err)
		require.Len(t, plan.GetSteps(), steps, "%v", req)
	}
	for _, req := range []*droverv1.RebalanceRequest{{MaxMoves: -1}, {MaxMoves: 1025}, {Selector: "a in"}, {Selector: strings.Repeat("a,", 3000) + "a"}} {
		_, err := m.service("nyc").PlanRebalance(t.Context(), req)
		require.Equal(t, api.InvalidArgument, api.AsError(err).Code)
	}
}

func TestAnOldMeshOnlyPlans(t *testing.T) {
	m := newMesh(t, state.LevelTrust)
	m.pod("a", "", 100)
	c := serve(t, m.service("ams"))
	plan, err := c.PlanRebalance(t.Context(), &droverv1.RebalanceRequest{})
	require.NoError(t, err)
	require.Len(t, plan.GetSteps(), 1)
	_, err = apply(t.Context(), c, &droverv1.RebalanceRequest{})
	require.ErrorContains(t, err, "needs feature level 7")
}

func TestEachStepIsCheckedAgain(t *testing.T) {
	m := newMesh(t, state.LevelPlacement)
	m.pod("a", "", 200)
	m.pod("b", "", 100)
	m.onMove = func(context.Context, string) error { m.away = []string{"nyc"}; return nil }
	report, err := apply(t.Context(), serve(t, m.service("ams")), &droverv1.RebalanceRequest{})
	require.ErrorContains(t, err, "1 of 2 steps failed")
	require.Len(t, m.attempts, 1)
	require.Contains(t, report.GetSteps()[1].GetError(), "not ready")
}

func TestAFailureLeadsToANewPlan(t *testing.T) {
	for refusals, attempts := range map[int]int{1: 3, 100: maxFailures} {
		m := newMesh(t, state.LevelPlacement)
		for i := range 8 {
			m.pod(fmt.Sprint("p", i), "", 100)
		}
		m.onMove = func(context.Context, string) error {
			if len(m.attempts) <= refusals {
				return errors.New("it has a GPU open")
			}
			return nil
		}
		report, err := apply(t.Context(), serve(t, m.service("ams")), &droverv1.RebalanceRequest{MaxMoves: 2})
		require.Equal(t, api.FailedPrecondition, api.AsError(err).Code)
		require.Equal(t, "it has a GPU open", report.GetSteps()[0].GetError())
		require.Len(t, m.attempts, attempts)
		require.NotContains(t, m.attempts[1:], m.attempts[0])
	}
}

func TestOneRunAtATimeAndAnyNodeCancelsIt(t *testing.T) {
	m := newMesh(t, state.LevelPlacement)
	m.pod("a", "", 200)
	m.pod("b", "", 100)
	ams, other := serve(t, m.service("ams")), m.service("nyc")
	other.Peer = func(string) *api.Client { return ams }
	nyc := serve(t, other)
	require.Equal(t, api.NotFound, api.AsError(nyc.CancelRebalance(t.Context())).Code)

	moving, ended := make(chan struct{}), make(chan error)
	m.onMove = func(ctx context.Context, _ string) error { close(moving); <-ctx.Done(); return ctx.Err() }
	go func() { _, err := apply(t.Context(), nyc, &droverv1.RebalanceRequest{}); ended <- err }()
	<-moving
	_, err := apply(t.Context(), ams, &droverv1.RebalanceRequest{})
	require.ErrorContains(t, err, "another rebalance is running on ams")
	require.NoError(t, nyc.CancelRebalance(t.Context()))
	require.Equal(t, api.Aborted, api.AsError(<-ended).Code)
	require.Len(t, m.attempts, 1)
}

// runFor runs the loop in virtual time.
func runFor(t *testing.T, s *Service, d time.Duration) {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	s.Run(ctx)
}

func TestANewCoordinatorKeepsCooldowns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, state.LevelPlacement)
		m.pod("auto", optIn, 100)
		m.pod("manual", "", 100)
		m.traffic[0].Via = "fra"
		first := m.service("ams")
		runFor(t, first, 50*time.Second)
		require.Empty(t, m.attempts, "the gain has not lasted yet")
		runFor(t, first, 50*time.Second)
		require.Equal(t, []string{"auto>fra"}, m.attempts)

		m.away, m.traffic[0].Via = []string{"ams"}, "nyc"
		second := m.service("fra")
		runFor(t, second, 9*time.Minute)
		require.Len(t, m.attempts, 1)
		runFor(t, second, 3*time.Hour)
		require.Equal(t, []string{"auto>fra", "auto>nyc"}, m.attempts)
	})
}

func TestARestartKeepsTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, state.LevelPlacement)
		for i := range 12 {
			m.pod(fmt.Sprint("p", i), optIn, 100)
		}
		for _, moved := range []int{10, 10, 12} {
			runFor(t, m.service("ams"), 25*time.Minute)
			require.Len(t, m.View().PodsAt("ams"), moved)
		}
	})
}

func TestAPodThatCannotMoveIsTriedLessOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, state.LevelPlacement)
		m.pod("a", optIn, 100)
		m.onMove = func(context.Context, string) error { return errors.New("refused") }
		runFor(t, m.service("ams"), 4*time.Hour)
		tried := m.View().Rebalanced()
		require.Greater(t, len(tried), 2)
		require.Greater(t, tried[2].At.Sub(tried[1].At), tried[1].At.Sub(tried[0].At)*3/2)
	})
}

func TestAnIdleLoopAsksNoNode(t *testing.T) {
	for name, idle := range map[string]func(*mesh, *Service){
		"no pod opts in":      func(m *mesh, _ *Service) { m.pod("a", "", 100) },
		"a drill runs":        func(m *mesh, _ *Service) { m.pod("a", optIn, 100); m.drill = &api.RunningDrill{} },
		"it is turned off":    func(m *mesh, s *Service) { m.pod("a", optIn, 100); s.Config.Auto = false },
		"another coordinates": func(m *mesh, s *Service) { m.pod("a", optIn, 100); s.Node = "fra" },
	} {
		synctest.Test(t, func(t *testing.T) {
			m := newMesh(t, state.LevelPlacement)
			s := m.service("ams")
			idle(m, s)
			runFor(t, s, 10*time.Minute)
			require.Zero(t, m.queries, name)
		})
	}
}

func TestMovesFromTheFutureDoNotCount(t *testing.T) {
	m := newMesh(t, state.LevelPlacement)
	for uid, at := range map[string]time.Time{"now": time.Now(), "ahead": time.Now().AddDate(0, 2, 0)} {
		m.Commit(t, state.RecordRebalance{Moves: []state.RebalancedMove{{Pod: uid, UID: uid, From: "ams", To: "fra", At: at}}})
	}
	past := history(m.View())
	require.Len(t, past, 1)
	require.Equal(t, "now", past[0].UID)
}
