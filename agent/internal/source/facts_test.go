package source

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

func TestAnswersThatWaitForAllOfAMoveAreWarnedOf(t *testing.T) {
	require.Empty(t, withheld(state.Pod{}))
	require.Empty(t, withheld(state.Pod{Standby: &state.Standby{}}))
	require.Len(t, withheld(state.Pod{Standby: &state.Standby{CommitsOutput: true}}), 1)
}
