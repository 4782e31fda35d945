package state

import "github.com/drover-mesh/drover/state/internal/table"

// StopPod records whether a pod should be stopped. The owner then stops or starts its containers. It is refused while the pod is
// migrating. It is idempotent.
type StopPod struct {
	Name    string `json:"name"`
	UID     string `json:"uid"`
	Stopped bool   `json:"stopped"`
	// Reason is set if the owner stops the pod by itself. The pod must then still be at Epoch.
	Reason string `json:"reason,omitempty"`
	Epoch  uint64 `json:"epoch,omitempty"`
}

// Kind implements [Command].
func (StopPod) Kind() Kind { return KindStopPod }

func (c StopPod) requires() (FeatureLevel, string) {
	if c.Reason != "" || c.Epoch != 0 {
		return LevelWorkloads, "limits on a pod's disk use"
	}
	return LevelBase, ""
}

func (c StopPod) apply(m *Machine) Result {
	pod, ok := table.Get(m.t.pods, c.Name)
	switch {
	case !ok || pod.UID != c.UID:
		return refused("%s", unknownPod(c.Name))
	case pod.Migration != "":
		return m.refuse(pod.Name, pod.Migration, "pod %s is moving: %s has to end first", pod.Name, table.At(m.t.migrations, pod.Migration))
	case pod.Deleting:
		return m.refuse(pod.Name, "", "pod %s is being removed", pod.Name)
	case c.Reason != "" && c.Epoch != pod.Epoch:
		return m.refuse(pod.Name, "", "pod %s is in epoch %d, not %d", pod.Name, pod.Epoch, c.Epoch)
	}
	if !c.Stopped && pod.Stopped && m.t.level >= LevelWorkloads {
		pod.Stopped = false
		if reason := m.View().checkRestart(pod); reason != "" {
			return m.refuse(pod.Name, "", "%s", reason)
		}
		m.abortColdMoves("", pod.Borrowed...)
		m.outdateStandbyCopies(pod, false)
	}
	if c.Stopped && !pod.Stopped && pod.CommitsOutput() { // its final output is released, and no standby has it
		pod.Standby = pod.Standby.settings()
		pod.Standby.Run++
	}
	if c.Stopped {
		pod.Sleep = nil
	}
	m.abortColdMoves(pod.UID)
	pod.Stopped, pod.StopReason = c.Stopped, clip(c.Reason, maxReason)
	m.putPod(pod)
	m.settleVolumes(pod.Needs.Volumes...)
	return m.succeed(pod.Name, "")
}
