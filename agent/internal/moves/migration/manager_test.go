package migration

import (
	"context"
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/driver/host"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/pipeline/source"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// laggingState applies its pending commands only when it is watched.
type laggingState struct {
	cluster.State
	machine *state.Machine
	next    []state.Command
}

func (l *laggingState) View() state.View { return l.machine.View() }

func (l *laggingState) Watch(context.Context) <-chan struct{} {
	changes := make(chan struct{}, len(l.next))
	for _, c := range l.next {
		l.machine.Apply(c)
		changes <- struct{}{}
	}
	return changes
}

func TestOutcomeWaitsForTheAbort(t *testing.T) {
	l := &laggingState{machine: state.New(), next: []state.Command{state.Abort{Migration: "m-1", Reason: "ended by ams"}}}
	for _, c := range []state.Command{
		state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")},
		state.RegisterNode{Node: state.Node{Name: "ams", Site: "ams", Addr: netip.MustParseAddrPort("10.77.1.1:7400")}},
		state.RegisterNode{Node: state.Node{Name: "fra", Site: "fra", Addr: netip.MustParseAddrPort("10.77.2.1:7400")}},
		state.CreatePod{
			Name: "redis", UID: "u1", Manifest: []byte(`{}`), Node: "ams",
			Containers: []state.Container{{Name: "main", Layers: []state.Digest{state.Digest("sha256:" + strings.Repeat("a", 64))}}},
		},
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

func TestOutcomeOfUnreservedMove(t *testing.T) {
	m := &Move{plan: migrate.Plan{ID: "m-1", Source: "ams", Target: "fra"}, err: migrate.ErrCancelled}
	r, err := m.outcome(t.Context(), &laggingState{machine: state.New()})
	require.NoError(t, err)
	require.Equal(t, state.Aborted, r.Phase)
	require.Equal(t, "fra", r.Target)
}

// A pod that returns at once must not arrive while its earlier copy and files are being removed.
func TestReturningPodWaitsForItsRemoval(t *testing.T) {
	leftovers := &Move{plan: migrate.Plan{ID: "m-1", Pod: state.Pod{UID: "a"}}, recorder: new(lastResult), done: make(chan struct{})}
	m := &Manager{Config: migrate.Config{Log: slog.New(slog.DiscardHandler)}, Owner: &ownership.Owner{}, running: map[string]*Move{"m-1": leftovers}}
	require.NoError(t, m.AwaitDeparture(t.Context(), state.Pod{UID: "b"}))
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorContains(t, m.AwaitDeparture(cancelled, state.Pod{Name: "db", UID: "a"}), "an earlier copy of pod db is still being removed")
	m.end(leftovers)
	m.Owner.TryLock("a") // as while a stale copy is removed after a failover
	require.ErrorContains(t, m.AwaitDeparture(cancelled, state.Pod{Name: "db", UID: "a"}), "an earlier copy of pod db is still being removed")
	m.Owner.Unlock("a")
	require.NoError(t, m.AwaitDeparture(t.Context(), state.Pod{UID: "a"}))
}

func TestStoppedPodCannotMove(t *testing.T) {
	p := annotated("")
	p.Stopped = true
	m := &Manager{Driver: new(host.Driver)}
	_, moveErr := m.Start(p, "ams", api.MoveOptions{})
	_, dryRunErr := m.DryRun(t.Context(), p, "ams", api.MoveOptions{})
	for _, err := range []error{moveErr, dryRunErr} {
		require.EqualError(t, err, "moving redis to ams: it is stopped")
		require.Equal(t, api.FailedPrecondition, api.AsError(err).Code)
		require.Equal(t, "start it first: drover pod start redis", api.AsError(err).Cure)
	}
}

func TestRecoveredMovesLockTheirPods(t *testing.T) {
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
