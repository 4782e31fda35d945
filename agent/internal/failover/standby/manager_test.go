package standby

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/failover/checkpointer"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/node/events/eventstest"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// At most one interval of work is lost, unless renewals take most of it. The pod also runs for longer than it is paused.
func TestNextStandbyArrivesInTime(t *testing.T) {
	for _, c := range []struct{ every, took, paused, next time.Duration }{ // relative to the renewal's start; the checkpoint is taken after took/10
		{30 * time.Second, 10 * time.Second, time.Second, 18 * time.Second},
		{30 * time.Second, 20 * time.Second, time.Second, 24 * time.Second},
		{30 * time.Second, 60 * time.Second, time.Second, 61 * time.Second},
		{time.Second, 500 * time.Millisecond, 200 * time.Millisecond, time.Second},
		{time.Second, 500 * time.Millisecond, 10 * time.Millisecond, 562500 * time.Microsecond},
		{time.Second, 100 * time.Millisecond, 20 * time.Millisecond, 810 * time.Millisecond},
		{time.Second, 1500 * time.Millisecond, 200 * time.Millisecond, 1700 * time.Millisecond},
	} {
		begun := time.Unix(1, 0)
		last := checkpoint.Checkpoint{Taken: begun.Add(c.took / 10), Paused: c.paused}
		require.Equal(t, c.next, renewAt(begun, begun.Add(c.took), last, c.every).Sub(begun), "every %s, took %s", c.every, c.took)
	}
}

func TestRescheduleAfterShorterIntervalOrLoss(t *testing.T) {
	ended := time.Unix(1, 0)
	for rest, now := range map[time.Duration]state.Standby{
		time.Hour:   {Every: 2 * time.Hour, Checkpoint: "s-1"},
		time.Minute: {Every: time.Minute, Checkpoint: "s-1"},
		retryDelay:  {Every: time.Hour},
	} {
		r := renewal{chain: &checkpointer.Chain{}, ended: ended, next: ended.Add(time.Hour)}
		r.reschedule(now)
		require.Equal(t, rest, r.next.Sub(ended))
	}
}

func TestAViewThatLagsBehindTheFirstStandbyCausesNoSecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := renewal{chain: &checkpointer.Chain{}, ended: time.Now(), next: time.Now().Add(time.Hour)}
		r.reschedule(state.Standby{Every: time.Hour})
		r.reschedule(state.Standby{Every: time.Hour, Checkpoint: "s-1"})
		require.Equal(t, time.Hour, time.Until(r.next))
	})
}

func TestChooseNodeWaitsForHolderAndSkipsRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := agenttest.ThreeNodes(t).Machine.View()
		pod, _ := v.Pod("plain")
		pod.Standby = &state.Standby{Every: time.Second, Node: "nyc"}
		var gone []string
		m, r := &Manager{
			Node: &node.Node{Name: "fra"}, State: &agenttest.Views{Next: []state.View{v}},
			Readiness: func() cluster.Readiness { return agenttest.Away(gone...) }, Log: slog.New(slog.DiscardHandler),
		}, &renewal{}
		require.Equal(t, "nyc", nodeOrError(m.chooseNode(pod, r)))

		gone = []string{"nyc"}
		_, err := m.chooseNode(pod, r)
		require.EqualError(t, err, "waiting for nyc, the standby node: it does not answer")
		require.True(t, task.Sleep(t.Context(), linkTimeout))
		require.Equal(t, "ams", nodeOrError(m.chooseNode(pod, r)))

		gone = nil
		for _, next := range []string{"nyc", "ams"} {
			require.Equal(t, next, nodeOrError(m.chooseNode(pod, r)))
			require.Error(t, r.refusedBy(next, &refusedError{next, migrate.Refusal{Reason: "it can't fence"}}))
		}
		_, err = m.chooseNode(pod, r)
		require.ErrorContains(t, err, "it can't fence")
		require.Equal(t, "nyc", nodeOrError(m.chooseNode(pod, r)), "a node that refused is asked again")
	})
}

// nodeOrError returns the node, or the error's text.
func nodeOrError(node string, err error) string {
	if err != nil {
		return err.Error()
	}
	return node
}

func TestAMoveKeepsTheStandbyThatItBuildsOn(t *testing.T) {
	mesh := &agenttest.Instant{Machine: agenttest.ThreeNodes(t).Machine}
	pod := replicated(t, mesh.Machine, "plain")
	m := idleStandbys(t, pod.Node, mesh)
	m.Owner = &ownership.Owner{Node: m.Node, State: mesh}
	m.renewals[pod.UID] = &renewal{}

	require.True(t, m.Owner.Lock(pod.UID))
	before := mesh.View()
	r := mesh.Machine.Apply(state.Reserve{Migration: "m-1", Pod: pod.Name, Source: pod.Node, Target: "ams"})
	require.True(t, r.OK, r.Reason)
	require.Empty(t, m.eligible(before))
	require.Contains(t, m.renewals, pod.UID)
}

// The pod that has waited longest is next. A pod with output commit never waits for another.
func TestConcurrentRenewalsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &Manager{Log: slog.New(slog.DiscardHandler)}
		pods, running := map[string]state.Pod{}, map[string]*renewal{}
		for _, uid := range []string{"a", "b", "c", "d", "e"} {
			pods[uid] = state.Pod{UID: uid, Standby: &state.Standby{Every: time.Minute, CommitsOutput: uid == "e"}}
		}
		begin := func() (begun string) {
			for _, pod := range m.sortByDue([]state.Pod{pods["a"], pods["b"], pods["c"], pods["d"], pods["e"]}) {
				if r := m.due(pod); r != nil {
					running[pod.UID], begun = r, begun+pod.UID
				}
			}
			return begun
		}
		require.Equal(t, "abe", begin())
		require.Empty(t, begin())
		m.done(t.Context(), pods["a"], running["a"], errors.New("to be tried again"))
		require.Equal(t, "c", begin())
		require.True(t, task.Sleep(t.Context(), slotTimeout))
		require.Equal(t, "da", begin(), "two slow renewals must not block the others")
	})
}

func TestRenewalsEmitEventsOnlyWhenTheyFailOrRecover(t *testing.T) {
	m := &Manager{Events: eventstest.NewLog(t), Log: slog.New(slog.DiscardHandler)}
	pod, r := state.Pod{Name: "redis", Standby: &state.Standby{Every: time.Second}}, &renewal{chain: &checkpointer.Chain{}}
	full := errors.New("the disk is full")
	for _, err := range []error{nil, full, full, nil, nil} {
		m.done(t.Context(), pod, r, err)
	}
	stopping, cancel := context.WithCancel(t.Context())
	cancel()
	m.done(stopping, pod, r, stopping.Err())
	require.Equal(t, []string{
		"Warning StandbyFailed redis x1: could not renew the standby: the disk is full",
		"Normal StandbyRenewed redis x1: the standby is renewed again",
	}, eventstest.Emitted(m.Events))
}
