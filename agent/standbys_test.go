package agent

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/checkpoint"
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
		renewAgain:  {Every: time.Hour},
	} {
		r := renewal{lineage: &lineage{}, ended: ended, next: ended.Add(time.Hour)}
		r.heed(now)
		require.Equal(t, rest, r.next.Sub(ended))
	}
}

func TestAStandbyWaitsForItsNodeAndAvoidsOneThatCouldNotRunIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := threeNodes(t).machine.View()
		s, _ := v.Pod("plain")
		s.Standby = &state.Standby{Every: time.Second, Node: "nyc"}
		var gone []string
		p := &pods{host: &host{node: "fra"}, ledger: &views{next: []state.View{v}}, ready: func() readiness { return away(gone...) }}
		x, r := newStandbys(p, nil, nil), &renewal{}
		require.Equal(t, "nyc", must(x.target(s, r)))

		gone = []string{"nyc"}
		_, err := x.target(s, r)
		require.EqualError(t, err, "waiting for nyc, which was to get it: it does not answer")
		require.True(t, wait(t.Context(), standbyPatience))
		require.Equal(t, "ams", must(x.target(s, r)))

		gone = nil
		for _, next := range []string{"nyc", "ams"} {
			require.Equal(t, next, must(x.target(s, r)))
			require.Error(t, r.refusedBy(next, &unableError{next, migrate.Refusal{Reason: "it can't fence"}}))
		}
		_, err = x.target(s, r)
		require.ErrorContains(t, err, "it can't fence")
		require.Equal(t, "nyc", must(x.target(s, r)), "it may be able by now")
	})
}

func TestAfterARebootAPodWaitsAWhileForItsStandby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, gone := threeNodes(t).machine.View(), []string{"nyc"}
		p := &pods{host: &host{node: "fra"}, ledger: &views{next: []state.View{v}}, started: time.Now(), ready: func() readiness { return away(gone...) }}
		at := func(s state.Standby) string {
			there, err := p.goesOnAtStandby(state.Pod{Failover: state.FailoverStandby, Standby: &s})
			return must(map[bool]string{true: s.Node, false: "anew"}[there], err)
		}
		const waits = "waiting for nyc, which has its standby: it does not answer"
		require.Equal(t, "anew", at(state.Standby{}))
		require.Equal(t, "anew", at(state.Standby{Node: "fra", Checkpoint: "s-1"}), "it has just moved here")
		require.Equal(t, "ams", at(state.Standby{Node: "ams", Checkpoint: "s-1"}))
		require.Equal(t, waits, at(state.Standby{Node: "nyc", Checkpoint: "s-1"}))
		require.True(t, wait(t.Context(), standbyReturns))
		require.Equal(t, "anew", at(state.Standby{Node: "nyc", Checkpoint: "s-1"}))
		require.Equal(t, waits, at(state.Standby{Node: "nyc", Checkpoint: "s-1", CommitsOutput: true}))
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
		x := newStandbys(nil, nil, slog.New(slog.DiscardHandler))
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
		require.True(t, wait(t.Context(), renewalTurn))
		require.Equal(t, "da", begin(), "two that take long keep all others waiting")
	})
}
