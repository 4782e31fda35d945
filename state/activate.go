package state

import "github.com/drover-mesh/drover/state/internal/table"

// Activate makes the target the pod's owner. It is the point of no return. The target proposes it when it has received and
// verified all of the pod, and resumes the pod only after it or [Arm] has succeeded. The first of Activate and Abort in the log wins, and
// the other is always refused.
//
// A repeated Activate succeeds while its node still owns the pod at that epoch. It is refused once the pod has moved again.
type Activate struct {
	Migration string `json:"migration"`
	// Node is the proposer. It must be the migration's target.
	Node string `json:"node"`
	// Epoch must match the migration's.
	Epoch uint64 `json:"epoch"`
}

// Kind implements [Command].
func (Activate) Kind() Kind { return KindActivate }

func (c Activate) apply(m *Machine) Result {
	g, reason := m.migrationTo(c.Migration, c.Node)
	if reason != "" {
		return refused("%s", reason)
	}
	if g.Epoch != c.Epoch {
		return m.refuse(g.Pod, g.ID, "%s is for epoch %d, not %d", g, g.Epoch, c.Epoch)
	}
	switch g.Phase {
	case Reserved:
		if !g.TargetLost.IsZero() {
			return m.refuse(g.Pod, g.ID, "%s can't be activated: %s", g, g.Reason)
		}
		if g.Group != "" {
			return m.refuse(g.Pod, g.ID, "%s can only be activated with its group %s", g, g.Group)
		}
		m.activate(g)
		return m.succeed(g.Pod, g.ID)
	case Activated, Done:
		if m.View().Owns(c.Node, g.UID, c.Epoch) {
			return m.succeed(g.Pod, g.ID)
		}
		return m.refuse(g.Pod, g.ID, "%s is over, and pod %s is no longer at %s in epoch %d", g, g.Pod, c.Node, c.Epoch)
	default:
		return m.refuse(g.Pod, g.ID, "%s is over: %s: %s", g, g.Phase, g.Reason)
	}
}

func (m *Machine) activate(g Migration) {
	pod := table.At(m.t.pods, g.Pod)
	pod.Node, pod.Epoch = g.Target, g.Epoch
	if pod.Sleep != nil && pod.Sleep.NeedsRoom {
		pod.Sleep = &Sleep{Since: pod.Sleep.Since, HasRoom: true}
	}
	m.putPod(pod)
	m.usePermit(PermitMove, pod.Name)
	m.placeVolumes(pod)
	g.Phase, g.Recalled, g.Reason = Activated, false, ""
	m.putMigration(g)
}
