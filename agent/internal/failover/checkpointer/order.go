package checkpointer

import (
	"time"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/state"
)

// inOrder returns a time for a new standby that follows those of its epoch. The mesh and the standby's node order standbys by
// time, and would refuse all new ones after the clock was set back.
func inOrder(taken time.Time, pod state.Pod, last checkpoint.Checkpoint) time.Time {
	follow := func(epoch uint64, earlier time.Time) {
		if earlier = earlier.Round(0); epoch == pod.Epoch && !taken.After(earlier) { // Round drops the monotonic clock
			taken = earlier.Add(time.Millisecond)
		}
	}
	follow(last.Pod.Epoch, last.Taken)
	if pod.Standby != nil {
		follow(pod.Standby.Epoch, pod.Standby.Taken)
	}
	return taken
}
