package cluster

import (
	"context"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/state"
)

func TestAPersonIsToldThatTheMeshDoesNotAgree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &Proposer{State: agenttest.NoQuorum{}}
		_, err := p.Propose(t.Context(), "running pod redis", state.MarkDeleting{Name: "redis"})
		e := api.AsError(err)
		require.Equal(t, api.Unavailable, e.Code)
		require.Equal(t, "running pod redis: the mesh has not agreed within 15s", e.Error())
		require.Contains(t, e.Cure, "drover status")
	})
}

// late is the ledger of a server that doesn't lead: it has the answer to a command before its view has that.
type late struct {
	State
	machine *state.Machine
	heard   state.View
}

func (l *late) Propose(_ context.Context, c state.Command) (state.Result, error) {
	return l.machine.Apply(c), nil
}

func (l *late) Sync(context.Context) error { l.heard = l.machine.View(); return nil }

func (l *late) View() state.View { return l.heard }

// Else who looks after the pod next finds a container that has ended, of a pod that isn't stopped, and starts it.
func TestWhatWasAgreedUnderAClaimIsInTheView(t *testing.T) {
	m := state.New()
	m.Apply(state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")})
	m.Apply(state.RegisterNode{Node: state.Node{Name: "ams1", Site: "ams", Addr: netip.MustParseAddrPort("10.77.0.1:7400")}})
	layers := []state.Digest{state.Digest("sha256:" + strings.Repeat("a", 64))}
	m.Apply(state.CreatePod{Name: "redis", UID: "u1", Manifest: []byte(`{}`), Containers: []state.Container{{Name: "main", Layers: layers}}, Node: "ams1"})
	p := &Proposer{State: &late{machine: m, heard: m.View()}}
	require.NoError(t, p.Commit(t.Context(), "stopping", state.StopPod{Name: "redis", UID: "u1", Stopped: true}))
	s, _ := p.State.View().Pod("redis")
	require.True(t, s.Stopped)
}
