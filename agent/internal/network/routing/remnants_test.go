package routing

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
)

func TestVerdictOnARemnant(t *testing.T) {
	const left = 5
	standby := func(epoch uint64) *state.Standby {
		return &state.Standby{CommitsOutput: true, Checkpoint: "c", Epoch: epoch}
	}
	for name, c := range map[string]struct {
		pod  state.Pod
		want route.Verdict
	}{
		"an ordinary pod":              {state.Pod{}, route.RemnantSends},
		"restarted before it left":     {state.Pod{Origin: &state.Origin{Epoch: left - 1}}, route.RemnantSends},
		"restarted since":              {state.Pod{Origin: &state.Origin{Epoch: left + 1}}, route.RemnantEnds},
		"output commit, no standby":    {state.Pod{Standby: &state.Standby{CommitsOutput: true}}, route.RemnantWaits},
		"output commit, older standby": {state.Pod{Standby: standby(left - 1)}, route.RemnantWaits},
		"output commit, new standby":   {state.Pod{Standby: standby(left)}, route.RemnantSends},
	} {
		require.Equal(t, c.want, verdict(c.pod, left), name)
	}
}
