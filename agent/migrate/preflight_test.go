package migrate

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

// The refusals of both ends are reported together, and nothing is changed.
func TestRefusalsOfBothEndsAreCollected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.start("ams")
		w.start("fra")
		defer w.drain()
		ring := Refusal{Node: "ams", Container: "app", Process: "node", PID: 7, HostPID: 4711, Reason: "it uses io_uring", Cure: "switch it off"}
		cgroup := Refusal{Node: "ams", Container: "app", Reason: "somebody has mounted /mnt in it"}
		full := Refusal{Node: "fra", Reason: "it has 3 MiB free in /run", Cure: "free some space there"}
		w.hosts["ams"].agent.refusals = []Refusal{ring, cgroup}
		w.hosts["fra"].agent.refusals = []Refusal{full}
		var note string
		err := w.move(context.Background(), func(p Progress) {
			if p.Status == Broken {
				note = p.Note
			}
		})
		var refused *RefusedError
		require.ErrorAs(t, err, &refused)
		require.Equal(t, []Refusal{ring, cgroup, full}, refused.Refusals)
		require.False(t, refused.ByTarget(), "another target wouldn't take it either")
		require.True(t, (&RefusedError{Target: "fra", Refusals: []Refusal{full}}).ByTarget())
		require.Equal(t, "3 problems prevent the move", note)
		require.EqualError(t, err, "the pod can't move to fra: ams: container app: node (pid 7): it uses io_uring (switch it off); "+
			"ams: container app: somebody has mounted /mnt in it; fra: it has 3 MiB free in /run (free some space there)")
		synctest.Wait()
		w.settled(t, "refused")

		w.hosts["ams"].agent.refusals, w.hosts["fra"].agent.refusals = nil, nil
		require.NoError(t, w.move(context.Background(), func(Progress) {}))
	})
}

// A node with an older release would fail to restore the pod, after it had been frozen for nothing.
func TestOlderNodesAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.start("ams")
		w.start("fra")
		defer w.drain()
		ams, fra := w.hosts["ams"].agent, w.hosts["fra"].agent
		for _, older := range []bool{true, false} {
			ams.cgroups, fra.cgroups = true, !older
			ahead, err := LookAhead(t.Context(), w.plan(), source{ams}, peer{ams, w.hosts["fra"]})
			require.NoError(t, err)
			require.Equal(t, older, len(ahead.Refusals()) == 1, "%v", ahead.Refusals())
		}
		for _, c := range []struct {
			source, target map[string]bool
			refused        bool
		}{{map[string]bool{"named": true}, nil, true}, {map[string]bool{"named": true}, map[string]bool{}, false}, {map[string]bool{"runc": false}, nil, false}} {
			ams.profiles, fra.profiles = c.source, c.target
			ahead, err := LookAhead(t.Context(), w.plan(), source{ams}, peer{ams, w.hosts["fra"]})
			require.NoError(t, err)
			require.Equal(t, c.refused, len(ahead.Refusals()) == 1, "%v", ahead.Refusals())
			require.Empty(t, ahead.Offer.Refusals, "a standby is still worth having")
		}
	})
}

// Stop-copy is no fallback for a user who asked for a short downtime.
func TestWithoutPagesAMoveFallsBackOrIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.start("ams")
		w.start("fra")
		defer w.drain()
		ams, plan := w.hosts["ams"].agent, w.plan()
		w.hosts["fra"].agent.noPages, plan.Mode = "fra has no room", PreCopy
		ahead, err := LookAhead(t.Context(), plan, source{ams}, peer{ams, w.hosts["fra"]})
		require.NoError(t, err)
		require.Empty(t, ahead.Refusals())
		require.Equal(t, StopCopy, ahead.Plan.Mode)

		plan.Terms.Insists = true
		ahead, err = LookAhead(t.Context(), plan, source{ams}, peer{ams, w.hosts["fra"]})
		require.NoError(t, err)
		require.Len(t, ahead.Refusals(), 1)
		require.Equal(t, "fra", ahead.Refusals()[0].Node)
		require.Equal(t, "it can't move by pre-copy: fra has no room", ahead.Refusals()[0].Reason)

		require.Contains(t, ahead.Refusals()[0].Cure, "--mode stop-copy")
		plan.Mode = StopCopy
		ahead, err = LookAhead(t.Context(), plan, source{ams}, peer{ams, w.hosts["fra"]})
		require.NoError(t, err)
		require.Empty(t, ahead.Refusals())
	})
}

func TestLookAheadChangesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.start("ams")
		w.start("fra")
		defer w.drain()
		before := w.machine.View().Index()
		for range 2 {
			ahead, err := LookAhead(t.Context(), w.plan(), source{w.hosts["ams"].agent}, peer{w.hosts["ams"].agent, w.hosts["fra"]})
			require.NoError(t, err)
			require.Empty(t, ahead.Refusals())
			require.Equal(t, []state.Digest{"sha256:1"}, ahead.Offer.Missing)
		}
		synctest.Wait()
		require.Equal(t, before, w.machine.View().Index())
		w.settled(t, "only looked at")
		w.hosts["fra"].agent.kill()
		_, err := LookAhead(t.Context(), w.plan(), source{w.hosts["ams"].agent}, peer{w.hosts["ams"].agent, w.hosts["fra"]})
		require.Error(t, err, "who doesn't answer hasn't agreed")
	})
}
