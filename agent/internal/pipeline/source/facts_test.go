package source

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

func TestOutputCommitWarning(t *testing.T) {
	require.Empty(t, outputCommitWarnings(state.Pod{}))
	require.Empty(t, outputCommitWarnings(state.Pod{Standby: &state.Standby{}}))
	require.Len(t, outputCommitWarnings(state.Pod{Standby: &state.Standby{CommitsOutput: true}}), 1)
}
