package cluster

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
)

// Only the agent that creates a mesh may raise its feature level: not one that joins it, and not one that restarts.
func TestOnlyTheFirstRegistrationCreatesTheMesh(t *testing.T) {
	p := &Proposer{State: &agenttest.Instant{Machine: state.New()}, Log: slog.New(slog.DiscardHandler)}
	for i, node := range []string{"ams", "fra", "ams"} {
		created, ok := p.Register(t.Context(), configs.Default(), state.Node{Name: node, Site: "eu"})
		require.True(t, ok)
		require.Equal(t, i == 0, created, "registration %d", i)
	}
	require.Len(t, p.State.View().Nodes(), 2)
}
