package state

import "github.com/drover-mesh/drover/state/internal/table"

// Complete records that the pod runs on the target. Only then does the source destroy its frozen copy. It is idempotent.
type Complete struct {
	Migration string `json:"migration"`
	// Node is the proposer. It must be the migration's target.
	Node string `json:"node"`
}

// Kind implements [Command].
func (Complete) Kind() Kind { return KindComplete }

func (c Complete) apply(m *Machine) Result {
	g, reason := m.migrationTo(c.Migration, c.Node)
	if reason != "" {
		return refused("%s", reason)
	}
	switch g.Phase {
	case Activated:
		for _, other := range m.View().MovingWith(g) {
			other.NoReturn = true
			m.putMigration(other)
		}
		pod := table.At(m.t.pods, g.Pod)
		pod.Migration, pod.DrainedFrom = "", drainedFrom(pod, g)
		m.putPod(pod)
		m.finish(g, Done, "")
		m.settleVolumes(pod.Needs.Volumes...)
		return m.succeed(g.Pod, g.ID)
	case Done:
		return m.succeed(g.Pod, g.ID)
	default:
		return m.refuse(g.Pod, g.ID, "%s can't be completed: it is %s", g, g.Phase)
	}
}

// drainedFrom returns Pod.DrainedFrom after a migration: the first node that the pod was drained from. It is cleared when the pod
// returns there, or moves for another reason.
func drainedFrom(pod Pod, g Migration) string {
	switch {
	case !g.Drain || pod.DrainedFrom == g.Target:
		return ""
	case pod.DrainedFrom == "":
		return g.Source
	}
	return pod.DrainedFrom
}
