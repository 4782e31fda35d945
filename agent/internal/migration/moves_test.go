package migration

import (
	"context"
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/internal/ownership"
	"github.com/drover-mesh/drover/agent/internal/source"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// slowLedger is a ledger that hears of the next change when somebody watches it.
type slowLedger struct {
	cluster.State
	machine *state.Machine
	next    []state.Command
}

func (l *slowLedger) View() state.View { return l.machine.View() }

func (l *slowLedger) Watch(context.Context) <-chan struct{} {
	changes := make(chan struct{}, len(l.next))
	for _, c := range l.next {
		l.machine.Apply(c)
		changes <- struct{}{}
	}
	return changes
}

func TestOutcomeIsTheEndOfAMoveThatIsHeardOfLater(t *testing.T) {
	l := &slowLedger{machine: state.New(), next: []state.Command{state.Abort{Migration: "m-1", Reason: "ended by ams"}}}
	for _, c := range []state.Command{
		state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")},
		state.RegisterNode{Node: state.Node{Name: "ams", Site: "ams", Addr: netip.MustParseAddrPort("10.77.1.1:7400")}},
		state.RegisterNode{Node: state.Node{Name: "fra", Site: "fra", Addr: netip.MustParseAddrPort("10.77.2.1:7400")}},
		state.CreatePod{Name: "redis", UID: "u1", Manifest: []byte(`{}`), Containers: []state.Container{{Name: "main", Layers: []state.Digest{state.Digest("sha256:" + strings.Repeat("a", 64))}}}, Node: "ams"},
		state.Reserve{Migration: "m-1", Pod: "redis", Source: "ams", Target: "fra"},
	} {
		r := l.machine.Apply(c)
		require.True(t, r.OK, "%T: %s", c, r.Reason)
	}
	m := &Move{plan: migrate.Plan{ID: "m-1"}, err: &migrate.Error{Cause: migrate.ErrCancelled}}
	r, err := m.outcome(t.Context(), l)
	require.NoError(t, err)
	require.Equal(t, state.Aborted, r.Phase)
}

func TestOutcomeOfAMoveThatTheMeshNeverHeardOf(t *testing.T) {
	m := &Move{plan: migrate.Plan{ID: "m-1", Source: "ams", Target: "fra"}, err: migrate.ErrCancelled}
	r, err := m.outcome(t.Context(), &slowLedger{machine: state.New()})
	require.NoError(t, err)
	require.Equal(t, state.Aborted, r.Phase)
	require.Equal(t, "fra", r.Target)
}

// A pod that comes back at once must not arrive while its earlier copy, and its files, are removed.
func TestReturningPodWaitsForItsRemoval(t *testing.T) {
	left := &Move{plan: migrate.Plan{ID: "m-1", Pod: state.Pod{UID: "a"}}, done: make(chan struct{})}
	m := &Manager{Owner: &ownership.Owner{}, running: map[string]*Move{"m-1": left}}
	require.NoError(t, m.AwaitDeparture(t.Context(), state.Pod{UID: "b"}))
	soon, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorContains(t, m.AwaitDeparture(soon, state.Pod{Name: "db", UID: "a"}), "what was left of pod db is still being removed")
	m.end(left)
	m.Owner.TryLock("a") // what a failover has left is removed
	require.ErrorContains(t, m.AwaitDeparture(soon, state.Pod{Name: "db", UID: "a"}), "what was left of pod db is still being removed")
	m.Owner.Unlock("a")
	require.NoError(t, m.AwaitDeparture(t.Context(), state.Pod{UID: "a"}))
}

func TestMovesOfAnEarlierAgentClaimTheirPods(t *testing.T) {
	p := &ownership.Owner{}
	c := lockingSource{Source: new(source.Source), Owner: p}
	require.True(t, p.TryLock("u1"))
	plan := migrate.Plan{Pod: state.Pod{UID: "u1", Name: "redis"}}
	require.ErrorContains(t, c.Thaw(t.Context(), plan), "being started, moved or removed")
	require.ErrorContains(t, c.Retire(t.Context(), plan), "being started, moved or removed")
	p.Unlock("u1")
	require.NoError(t, c.locked(t.Context(), plan, func(context.Context, migrate.Plan) error {
		require.True(t, p.Busy("u1"))
		return nil
	}))
	require.False(t, p.Busy("u1"))
}
