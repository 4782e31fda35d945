package alarms

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/state"
)

func TestPodsGetStandbysAndThenLeave(t *testing.T) {
	responding(t, func(t *testing.T, m *mesh) {
		m.signal(10*time.Minute, "b")
		pass(4 * time.Minute)
		require.Equal(t, "standbys", m.response("b"))
		require.False(t, m.node("b").Cordoned)
		require.Nil(t, m.pod("plain").Standby)
		m.Commit(t, state.KeepStandby{UID: "web", Epoch: 1, Owner: "b", Node: "e", Checkpoint: "one", Taken: time.Now()})

		m.locked(func() { m.away = []string{"a"} }) // the coordinator
		pass(2 * time.Minute)
		require.Equal(t, "e", m.tried())
		require.Nil(t, m.pod("web").Standby)
		m.register("b") // its agent restarts
		require.True(t, m.node("b").Cordoned)
		require.Equal(t, "evacuated", m.response("b"))

		m.locked(func() { m.away = nil })
		m.clear("b")
		pass(time.Minute)
		require.False(t, m.node("b").Cordoned)
		require.Equal(t, []string{"Alarm", "Protecting", "Evacuating", "Evacuated", "AlarmEnded"}, m.events())
	})
}

func TestAShortNoticeSkipsStandbysAndMovesInParallel(t *testing.T) {
	responding(t, func(t *testing.T, m *mesh) {
		for i := range 9 {
			m.create(fmt.Sprint("pod", i), "b", "auto")
		}
		m.signal(30*time.Second, "b")
		pass(6 * time.Second)
		require.Len(t, m.View().OpenMigrations(), movesPerNode)
		pass(6 * time.Second)
		require.Len(t, m.View().PodsAt("b"), 1)
		require.NotContains(t, m.events(), "Protecting")
	})
}

func TestAMeshWideAlarmMovesNothing(t *testing.T) {
	responding(t, func(t *testing.T, m *mesh) {
		m.signal(2*time.Minute, "b")
		pass(sampleEvery)
		m.signal(2*time.Minute, "a", "d")
		pass(10 * time.Minute)
		require.Empty(t, m.tried())
		require.False(t, m.node("b").Cordoned)
		require.Contains(t, m.response("b"), "3 of 6 nodes")
		require.Contains(t, m.events(), "EvacuationsHeld")

		m.clear("d")
		pass(time.Minute)
		require.Equal(t, "c", m.tried())
		require.False(t, m.node("a").Cordoned, "it has no pod that opts in")
	})
}

func TestFailedMovesBackOffAndAvoidAlarmedNodes(t *testing.T) {
	responding(t, func(t *testing.T, m *mesh) {
		m.locked(func() { m.refusing = "cdef" })
		m.signal(0, "a", "b")
		pass(20 * time.Minute)
		require.Regexp(t, "^(cdef){2,6}$", m.tried())
		require.Contains(t, m.events(), "EvacuationFailed")

		m.Commit(t, state.CordonNode{Name: "b"})
		m.locked(func() { m.refusing = "cde" })
		pass(2 * maxRetry)
		require.Equal(t, "none: the node was uncordoned", m.response("b"))

		m.Commit(t, state.CordonNode{Name: "b", Cordoned: true})
		pass(2 * maxRetry)
		require.Equal(t, "f", m.pod("web").Node)
	})
}

func TestAnOperatorsCordonAndStandbyOutlastTheAlarm(t *testing.T) {
	for _, first := range []bool{true, false} {
		responding(t, func(t *testing.T, m *mesh) {
			own := []state.Command{state.CordonNode{Name: "b", Cordoned: true}, state.Replicate{UID: "web", Standby: &state.Standby{Every: time.Hour}}}
			m.locked(func() { m.refusing = "acdef" })
			if first {
				m.Commit(t, own...)
			}
			m.signal(time.Minute, "b")
			pass(time.Minute)
			require.True(t, m.node("b").Evacuation.Started)
			if !first {
				m.Commit(t, own...)
			}
			m.clear("b")
			pass(time.Minute)
			require.Zero(t, m.node("b").Evacuation)
			require.True(t, m.node("b").Cordoned)
			require.Equal(t, &state.Standby{Every: time.Hour}, m.pod("web").Standby)
		})
	}
}

func TestALeakingPodMovesOnlyOnce(t *testing.T) {
	responding(t, func(t *testing.T, m *mesh) {
		leak := state.Alarm{Source: state.FromWatch, Name: memory, Urgent: true, Suspects: []string{"web"}}
		for range 2 {
			m.Commit(t, state.SetAlarm{Node: m.pod("web").Node, Alarm: leak})
			pass(time.Minute)
		}
		require.Equal(t, "a", m.tried())
		require.Contains(t, m.response("a"), "may be the cause")

		m.signal(0, "a")
		pass(time.Minute)
		require.Equal(t, "ac", m.tried(), "it has not caused that")
	})
}

func TestInvalidSignalsAreRefused(t *testing.T) {
	m := newMesh(t)
	m.Commit(t, state.SetAlarm{Node: "b", Alarm: state.Alarm{Source: state.FromWatch, Name: memory}})
	for i := range state.MaxAlarms {
		m.Commit(t, state.SetAlarm{Node: "b", Alarm: state.Alarm{Source: state.FromSignal, Name: fmt.Sprint("disk", i)}})
	}
	for req, want := range map[*droverv1.SignalNodeRequest]api.Code{
		{Node: "x", Signal: "ups"}:                                    api.NotFound,
		{Node: "a", Signal: "u p s"}:                                  api.InvalidArgument,
		{Node: "a", Signal: "ups", Within: durationpb.New(-1)}:        api.InvalidArgument,
		{Node: "a", Signal: "ups", Message: strings.Repeat("x", 257)}: api.InvalidArgument,
		{Node: "b", Signal: "one-too-many"}:                           api.FailedPrecondition,
		{Node: "b", Signal: memory, Clear: true}:                      api.FailedPrecondition,
	} {
		_, err := m.responder("a").SignalNode(t.Context(), req)
		require.Error(t, err, req)
		require.Equal(t, want, api.AsError(err).Code, req)
	}
}

func TestTiedPodsLeaveTogetherIfAllOptIn(t *testing.T) {
	responding(t, func(t *testing.T, m *mesh) {
		for name, partner := range map[string]string{"cache": "web", "stuck": "plain"} {
			m.Commit(t, state.CreatePod{
				Name: name, UID: name, Node: "b", Containers: m.pod("web").Containers,
				Manifest: fmt.Appendf(nil, `{"metadata":{"annotations":{"drover.dev/evacuate":"auto","drover.dev/max-latency":"pod/%s=5ms"}}}`, partner),
			})
		}
		m.signal(0, "b")
		pass(time.Minute)
		require.Equal(t, "aa", m.tried())
		require.Equal(t, []state.Pod{m.pod("plain"), m.pod("stuck")}, m.View().PodsAt("b"))
		m.locked(func() { require.Contains(t, m.message, "tied to plain: drover node drain b") })
	})
}

func TestAKubeletsPodLeavesWithoutAStandby(t *testing.T) {
	responding(t, func(t *testing.T, m *mesh) {
		for _, node := range []string{"e", "f"} {
			m.Commit(t, state.JoinCluster{Node: node, Kubernetes: state.KubernetesNode{
				Cluster: "k", ClusterUID: "k", Name: node, ClusterCIDRs: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/16")},
			}})
		}
		listed := state.Pod{
			Name: "db.shop.k", UID: "db", Addr: netip.MustParseAddr("10.0.0.1"), Containers: []state.Container{{Name: "app"}},
			Manifest: m.pod("web").Manifest, Kubernetes: &state.KubernetesPod{Namespace: "shop", Name: "db", Clusters: []string{"k"}},
		}
		m.locked(func() { m.inventories = map[string]state.Inventory{"e": {Pods: []state.Pod{listed}}, "f": {}} })
		m.signal(10*time.Minute, "e")
		pass(4 * time.Minute)
		require.Equal(t, "none until an alarm is urgent", m.response("e"))
		pass(2 * time.Minute)
		require.Equal(t, "f", m.pod(listed.Name).Node)
		require.Equal(t, []string{"Alarm", "Evacuating", "Evacuated"}, m.events())
	})
}
