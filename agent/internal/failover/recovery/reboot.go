package recovery

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/internal/podconfig/staleness"
	"github.com/drover-mesh/drover/state"
)

// standbyBootTimeout is how much longer than this node a standby node may take to return after a power failure.
const standbyBootTimeout = 2 * time.Minute

// afterReboot brings back a pod that a reboot ended. Its standby has the only copy of its memory, but newer files count for more.
func (rc *Recovery) afterReboot(ctx context.Context, pod state.Pod) error {
	if rc.hasRemoteStandby(pod) && !staleness.AlwaysResumes(pod) {
		if newer := rc.Checkpointer.MatchStandby(ctx, pod); ctx.Err() != nil {
			return ctx.Err()
		} else if newer != nil {
			rc.Events.Emit(events.Event{
				Type: events.Warning, Reason: "StandbySkipped", Pod: pod.Name, Series: "reboot",
				Message: "after a reboot it keeps its files and loses its memory, instead of going back to its standby: " + newer.Error(),
			})
			return rc.Supervisor.Recover(ctx, pod)
		}
	}
	if elsewhere, err := rc.failsOverToStandby(pod); err != nil {
		return err
	} else if elsewhere {
		return rc.reportLoss(ctx, pod, true)
	}
	return rc.Supervisor.Recover(ctx, pod)
}

func (rc *Recovery) hasRemoteStandby(pod state.Pod) bool {
	return pod.Failover == state.FailoverStandby && pod.Standby.Checkpoint != "" && pod.Standby.Node != rc.Node.Name
}

// failsOverToStandby reports whether a pod's standby can take over. While that is undecided, the error says what the pod waits for.
func (rc *Recovery) failsOverToStandby(pod state.Pod) (bool, error) {
	if !rc.hasRemoteStandby(pod) {
		return false, nil
	}
	why := cmp.Or(rc.Readiness()(pod.Standby.Node), rc.State.View().Closed(pod.Standby.Node, pod.UID, pod.Needs))
	if why == "" {
		return true, nil
	}
	if pod.CommitsOutput() || time.Since(rc.Started) < standbyBootTimeout {
		return false, fmt.Errorf("waiting for %s, which has its standby: %s", pod.Standby.Node, why)
	}
	return false, nil
}
