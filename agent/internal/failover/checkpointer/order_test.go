package checkpointer

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/state"
)

func TestStandbysStayInOrderWhenTheClockIsSetBack(t *testing.T) {
	now := time.Now()
	ahead := now.AddDate(0, 0, 70)
	pod := state.Pod{Epoch: 2, Standby: &state.Standby{Epoch: 2, Taken: ahead}}
	first := inOrder(now, pod, checkpoint.Checkpoint{})
	require.True(t, first.After(ahead))
	require.True(t, inOrder(now, pod, checkpoint.Checkpoint{Pod: pod, Taken: first}).After(first), "the view lags")
	pod.Epoch++
	require.Equal(t, now, inOrder(now, pod, checkpoint.Checkpoint{}), "a move ends it")
}
