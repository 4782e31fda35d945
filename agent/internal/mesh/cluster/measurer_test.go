package cluster

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/state"
)

// labelledSource marks its measurements with how they were obtained.
type labelledSource struct{}

func (labelledSource) Measurements(context.Context) state.Measurements {
	return state.Measurements{Use: map[string]state.Use{"fresh": {}}}
}

func (labelledSource) Cached() state.Measurements {
	return state.Measurements{Use: map[string]state.Use{"cached": {}}}
}

func TestOnlyAChoiceWaitsForMeasurements(t *testing.T) {
	m := Measurer{Source: labelledSource{}}
	for _, c := range []struct {
		request state.Request
		want    string
	}{
		{state.Request{}, "fresh"},
		{state.Request{To: "fra"}, "cached"},
		{state.Request{Ready: agenttest.Away("ams", "fra")}, "cached"},
	} {
		require.NotEmpty(t, m.Schedule(t.Context(), agenttest.ThreeNodes(t).Machine.View(), &c.request).Node)
		require.Contains(t, c.request.Measured.Use, c.want)
	}
}

func TestNoMoveBeginsOrEndsAtANodeThatIsBehind(t *testing.T) {
	m, v := Measurer{Behind: func() []string { return []string{"fra"} }}, agenttest.ThreeNodes(t).Machine.View()
	move := func(from, to string) error {
		_, err := m.MoveTarget(t.Context(), v, state.Pod{Name: "web", UID: "u", Node: from}, to, api.MoveOptions{}, agenttest.Away())
		return err
	}
	require.NoError(t, move("ams", "nyc"))
	require.ErrorContains(t, move("fra", "nyc"), "its node fra is catching up")
	require.Equal(t, []api.Violation{{Field: "fra", Why: "it is catching up with the mesh"}}, api.AsError(move("ams", "fra")).Violations)
}
