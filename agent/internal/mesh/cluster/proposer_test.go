package cluster

import (
	"context"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/state"
)

func TestProposeTimesOutWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &Proposer{State: agenttest.NoQuorum{}}
		_, err := p.Propose(t.Context(), "running pod redis", state.MarkDeleting{Name: "redis"})
		e := api.AsError(err)
		require.Equal(t, api.Unavailable, e.Code)
		require.Equal(t, "running pod redis: the mesh has not agreed within 15s", e.Error())
		require.Contains(t, e.Cure, "drover status")
	})
}

// cutOff is the state of a node that waits for a leader in vain.
type cutOff struct{ State }

func (cutOff) Sync(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }

func TestCatchUpGivesUpWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		(&Proposer{State: cutOff{}}).CatchUp(t.Context())
		require.Equal(t, CatchUpTimeout, time.Since(start))
	})
}

// follower is the state of a Raft follower, which gets a command's result before its view includes the command.
type follower struct {
	State
	machine *state.Machine
	view    state.View
}

func (l *follower) Propose(_ context.Context, c state.Command) (state.Result, error) {
	return l.machine.Apply(c), nil
}

func (l *follower) Sync(context.Context) error { l.view = l.machine.View(); return nil }

func (l *follower) View() state.View { return l.view }

// With a stale view, the supervisor would see an exited container of a pod that is not stopped, and restart it.
func TestCommitUpdatesView(t *testing.T) {
	m := state.New()
	m.Apply(state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")})
	m.Apply(state.RegisterNode{Node: state.Node{Name: "ams1", Site: "ams", Addr: netip.MustParseAddrPort("10.77.0.1:7400")}})
	layers := []state.Digest{state.Digest("sha256:" + strings.Repeat("a", 64))}
	m.Apply(state.CreatePod{Name: "redis", UID: "u1", Manifest: []byte(`{}`), Containers: []state.Container{{Name: "main", Layers: layers}}, Node: "ams1"})
	p := &Proposer{State: &follower{machine: m, view: m.View()}}
	require.NoError(t, p.Commit(t.Context(), "stopping", state.StopPod{Name: "redis", UID: "u1", Stopped: true}))
	s, _ := p.State.View().Pod("redis")
	require.True(t, s.Stopped)
}
