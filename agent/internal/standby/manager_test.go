package standby

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/checkpointer"
	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/task"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// At most the interval is lost, unless renewals take most of it; and the pod runs longer than it stands still.
func TestNextStandbyArrivesInTime(t *testing.T) {
	for _, c := range []struct{ every, took, paused, next time.Duration }{ // all since the renewal began; it was taken after a tenth of the time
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

func TestAStandbyIsDueSoonerIfItsIntervalIsShortenedOrItIsLost(t *testing.T) {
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

func TestAStandbyWaitsForItsNodeAndAvoidsOneThatCouldNotRunIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := agenttest.ThreeNodes(t).Machine.View()
		s, _ := v.Pod("plain")
		s.Standby = &state.Standby{Every: time.Second, Node: "nyc"}
		var gone []string
		x, r := &Manager{Node: &node.Node{Name: "fra"}, State: &agenttest.Views{Next: []state.View{v}}, Readiness: func() cluster.Readiness { return agenttest.Away(gone...) }, Log: slog.New(slog.DiscardHandler)}, &renewal{}
		require.Equal(t, "nyc", must(x.chooseNode(s, r)))

		gone = []string{"nyc"}
		_, err := x.chooseNode(s, r)
		require.EqualError(t, err, "waiting for nyc, which was to get it: it does not answer")
		require.True(t, task.Sleep(t.Context(), linkTimeout))
		require.Equal(t, "ams", must(x.chooseNode(s, r)))

		gone = nil
		for _, next := range []string{"nyc", "ams"} {
			require.Equal(t, next, must(x.chooseNode(s, r)))
			require.Error(t, r.refusedBy(next, &unableError{next, migrate.Refusal{Reason: "it can't fence"}}))
		}
		_, err = x.chooseNode(s, r)
		require.ErrorContains(t, err, "it can't fence")
		require.Equal(t, "nyc", must(x.chooseNode(s, r)), "it may be able by now")
	})
}

// must is a node, or else what was wrong.
func must(node string, err error) string {
	if err != nil {
		return err.Error()
	}
	return node
}

// Who has waited longest is next; a pod whose output waits for its standby waits for no other.
func TestFewStandbysAreRenewedAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := &Manager{Log: slog.New(slog.DiscardHandler)}
		pods, going := map[string]state.Pod{}, map[string]*renewal{}
		for _, uid := range []string{"a", "b", "c", "d", "e"} {
			pods[uid] = state.Pod{UID: uid, Standby: &state.Standby{Every: time.Minute, CommitsOutput: uid == "e"}}
		}
		begin := func() (begun string) {
			for _, s := range x.inTurn([]state.Pod{pods["a"], pods["b"], pods["c"], pods["d"], pods["e"]}) {
				if r := x.due(s); r != nil {
					going[s.UID], begun = r, begun+s.UID
				}
			}
			return begun
		}
		require.Equal(t, "abe", begin())
		require.Empty(t, begin())
		x.done(t.Context(), pods["a"], going["a"], errors.New("to be tried again"))
		require.Equal(t, "c", begin())
		require.True(t, task.Sleep(t.Context(), renewalTurn))
		require.Equal(t, "da", begin(), "two that take long keep all others waiting")
	})
}
