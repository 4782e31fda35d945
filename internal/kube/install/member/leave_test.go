package member

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/kube/install"
)

// fakeAgent runs on west-1, in a mesh whose servers are in another cluster.
type fakeAgent struct {
	nodes   []string // as this agent knows them
	down    []string // servers that never answer
	removed bool     // the servers refuse this node
	changes []string
}

func newFakeAgent() *fakeAgent {
	return &fakeAgent{nodes: []string{"east-1", "east-2", "east-3", "east-4", "east-5", "west-1", "west-2"}}
}

func (a *fakeAgent) ListNodes(context.Context) (nodes []api.Node, _ error) {
	for _, name := range a.nodes {
		nodes = append(nodes, api.Node{Name: name, Labels: map[string]string{install.ClusterLabel: name[:4]}})
	}
	return nodes, nil
}

func (a *fakeAgent) GetStatus(context.Context) (api.Status, error) {
	return api.Status{Node: "west-1", Leader: "east-5", Servers: a.nodes[:5]}, nil
}

func (a *fakeAgent) ListImages(ctx context.Context, node string) ([]api.Image, error) {
	switch {
	case slices.Contains(a.down, node):
		<-ctx.Done()
		return nil, ctx.Err()
	case a.removed:
		return nil, errors.New("it refused this node's certificate or protocol")
	}
	return nil, nil
}

func (a *fakeAgent) RevokeToken(_ context.Context, id string) (api.Token, error) {
	return api.Token{}, a.change("revoke " + id)
}

func (a *fakeAgent) RemoveNode(_ context.Context, node string, _ api.RemoveNodeOptions) (api.Removal, error) {
	return api.Removal{}, a.change("remove " + node)
}

func (a *fakeAgent) change(what string) error {
	if a.removed {
		return errors.New("permission denied")
	}
	a.changes = append(a.changes, what)
	return nil
}

func TestLeaveWaitsOnceForServersThatAreDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		agent, start := newFakeAgent(), time.Now()
		agent.down = []string{"east-1", "east-2"}
		notes, err := Leave(t.Context(), agent, "west", []string{"t1"})
		require.NoError(t, err)
		require.Empty(t, notes.Notes)
		require.Equal(t, []string{"revoke t1", "remove west-2", "remove west-1"}, agent.changes)
		require.LessOrEqual(t, time.Since(start), 10*time.Second)
	})
}

func TestLeaveResumesOnANodeThatHasLeft(t *testing.T) {
	for name, prepare := range map[string]func(*fakeAgent){
		"it knows":         func(a *fakeAgent) { a.nodes = slices.Delete(a.nodes, 5, 6) },
		"it does not know": func(*fakeAgent) {},
		"a server is down": func(a *fakeAgent) { a.down = []string{"east-1"} },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				agent := newFakeAgent()
				agent.removed = true
				prepare(agent)
				notes, err := Leave(t.Context(), agent, "west", []string{"t1"})
				require.NoError(t, err)
				require.Equal(t, []string{"west-1 has left the mesh, which may still list west-2; if so, run on a server: drover node rm"}, notes.Notes)
			})
		})
	}
}
