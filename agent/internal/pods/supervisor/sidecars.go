package supervisor

import (
	"context"
	"slices"

	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

// holdsBack reports whether the first start of later containers waits for this one: for a sidecar to start and pass its
// startup probe, or for any container's postStart hook.
func holdsBack(m *pod.Manifest, c pod.ContainerStatus) bool {
	switch {
	case c.Phase == pod.Created:
		return c.Sidecar || m.Probes(c.Name).PostStart != nil
	case c.Pid == 0:
		return c.Sidecar
	}
	return c.Startup == pod.StartupHook || c.Sidecar && c.Startup == pod.StartupPending
}

// WorkDone reports whether no container other than a sidecar runs or will run again. Sidecars are then stopped.
func WorkDone(m *pod.Manifest, status pod.Status) bool {
	done, _ := outcome(m, status)
	return done
}

func sidecarRuns(status pod.Status) bool {
	return slices.ContainsFunc(status.Live(), func(c pod.ContainerStatus) bool { return c.Sidecar })
}

// onlySidecarsRun reports whether a pod has done its work, and its sidecars have yet to stop.
func (su *Supervisor) onlySidecarsRun(p state.Pod) bool {
	spec, err := su.Runtime.Spec(p.UID)
	if err != nil {
		return false
	}
	status, err := su.Runtime.Status(p.UID)
	return err == nil && sidecarRuns(status) && WorkDone(spec.Manifest, status)
}

// stopSidecars stops the sidecars of a locked pod, and unlocks it.
func (su *Supervisor) stopSidecars(ctx context.Context, p state.Pod) {
	defer su.Owner.Unlock(p.UID)
	if err := su.Runtime.Stop(ctx, p.UID, -1); err != nil && ctx.Err() == nil {
		su.Log.Error("stopping the sidecars of a finished pod", "pod", p.Name, "err", err)
	}
}
