package cluster

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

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
