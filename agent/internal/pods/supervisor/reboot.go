package supervisor

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

// unobserved is the exit code of a container whose end nobody saw; see [pod.ContainerStatus].
const unobserved = -1

// Interrupted implements [driver.Supervisor].
func (su *Supervisor) Interrupted(p state.Pod) (bool, error) {
	if su.Runtime.Ready(p.UID) || su.Sleep.Has(p.UID) {
		return false, nil
	}
	status, err := su.Runtime.Status(p.UID)
	if errors.Is(err, pod.ErrNotFound) {
		return false, driver.ErrNotFound
	}
	if err != nil {
		return false, err
	}
	m, err := pod.ParseManifest(p.Manifest)
	if err != nil {
		return false, err
	}
	finished, _ := Finished(m, status)
	return !finished, nil
}

// Recover implements [driver.Supervisor].
func (su *Supervisor) Recover(ctx context.Context, p state.Pod) error {
	if p.Object.UID == "" { // no controller would replace a pod of pod run
		return su.Restart(ctx, p)
	}
	m, err := pod.ParseManifest(p.Manifest)
	if err != nil {
		return err
	}
	status, err := su.Runtime.Status(p.UID)
	if err != nil {
		return err
	}
	code := unobserved
	if o, _ := su.State.View().ObjectNamed(state.ObjectPod, p.Name); o.UID == p.Object.UID && o.Status.Phase == "Succeeded" {
		code = 0 // its Job has counted it, and only the exit code had not reached the disk
	}
	status = endedByReboot(m, status, code, time.Now())
	if err := su.Runtime.Recall(p.UID, historyAfterReboot(m, status)); err != nil {
		return err
	}
	if WorkDone(m, status) {
		return su.reportExits(p, m, status)
	}
	for _, c := range status.Containers {
		if c.Phase == pod.Exited && WantsRestart(m, c) {
			c.LastRestart = pod.LastRestart{}
			su.Events.Emit(restartEvent(p, c))
		}
	}
	return su.Start(ctx, p)
}

// endedByReboot gives an exit code to the containers that were running. A pod with restartPolicy Never ends even if it was
// between two containers: it could only continue by running its init containers twice.
func endedByReboot(m *pod.Manifest, status pod.Status, code int, now time.Time) pod.Status {
	status.Containers = slices.Clone(status.Containers)
	end := func(which func(pod.ContainerStatus) bool) {
		for i := range status.Containers {
			if c := &status.Containers[i]; which(*c) && (c.Phase == pod.Created || c.ExitCode == unobserved) {
				c.Phase, c.ExitCode, c.Exited, c.OOMKilled = pod.Exited, code, now, false
			}
		}
	}
	started := func(c pod.ContainerStatus) bool { return c.Starts > 0 }
	end(started)
	if m.RestartPolicy() == "Never" && slices.ContainsFunc(status.Containers, started) && !WorkDone(m, status) {
		end(func(pod.ContainerStatus) bool { return true })
	}
	return status
}

// historyAfterReboot makes the containers that will run again start in their first order, without a back-off. That includes all
// init containers, as under the kubelet: what they wrote to memory is gone.
func historyAfterReboot(m *pod.Manifest, status pod.Status) (history pod.Record) {
	done := WorkDone(m, status)
	for _, c := range status.Containers {
		record := c.Record()
		if !done && (c.Init || WantsRestart(m, c)) {
			record = pod.ContainerRecord{Name: c.Name, Starts: c.Starts}
		}
		history.Containers = append(history.Containers, record)
	}
	return history
}
