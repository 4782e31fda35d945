package supervisor

import (
	"cmp"

	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

// reportExits emits one event for each container that has exited and will not restart. The caller holds the pod's lock.
func (su *Supervisor) reportExits(p state.Pod, m *pod.Manifest, status pod.Status) error {
	for _, c := range unreportedExits(m, status) {
		// Mark first, or a full disk would repeat the event at every poll.
		if err := su.Runtime.MarkExitReported(p.UID, c.Name); err != nil {
			return err
		}
		su.Events.Emit(exitEvent(p, m, c))
	}
	return nil
}

// unreportedExits returns the containers whose final exit has no event yet. An init container that succeeds needs none.
func unreportedExits(m *pod.Manifest, status pod.Status) []pod.ContainerStatus {
	var exited []pod.ContainerStatus
	for _, c := range status.Containers {
		if c.Phase == pod.Exited && !c.ExitReported && !WantsRestart(m, c) && (!c.Init || !Succeeded(c)) {
			exited = append(exited, c)
		}
	}
	return exited
}

// exitEvent says how a container exited, and why it is not restarted.
func exitEvent(p state.Pod, m *pod.Manifest, c pod.ContainerStatus) events.Event {
	e := events.Event{
		Type: events.Warning, Reason: cmp.Or(ExitReason(c), "Failed"), Pod: p.Name,
		Message: DescribeExit(c) + "; not restarted, because restartPolicy is " + m.RestartPolicy(),
	}
	if Succeeded(c) {
		e.Type, e.Reason = events.Normal, "Completed"
	}
	return e
}
