package state

import (
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

// Return gives a pod back after Activate. The target proposes it when it owns the pod, has not resumed it and never will. The
// source becomes the owner at the next epoch, and thaws its frozen copy without any loss. It is refused if the source was removed
// from the mesh. It is idempotent.
//
// A target that has lost its data can't tell whether it resumed the pod, and sets Ran. The pod then resumes from the frozen copy,
// and its [Origin] records the possible loss.
//
// Pods that share volumes go back together or not at all. Until then the command succeeds, but the migration stays Activated.
type Return struct {
	Migration string `json:"migration"`
	// Node is the proposer. It must be the migration's target.
	Node   string `json:"node"`
	Reason string `json:"reason"`
	// Ran means that the pod may have run on the target.
	Ran bool `json:"ran,omitempty"`
	// At is the proposer's time, if Ran is set.
	At time.Time `json:"at,omitzero"`
}

// Kind implements [Command].
func (Return) Kind() Kind { return KindReturn }

func (c Return) apply(m *Machine) Result {
	g, reason := m.migrationTo(c.Migration, c.Node)
	if reason != "" {
		return refused("%s", reason)
	}
	if !encodable(c.At) {
		return m.refuse(g.Pod, g.ID, "the time at which pod %s is returned is not within the years 0 to 9999", g.Pod)
	}
	switch g.Phase {
	case Activated:
		if reason := m.copyLost(g); reason != "" {
			return m.refuse(g.Pod, g.ID, "%s", reason)
		}
		if g.NoReturn {
			return m.refuse(g.Pod, g.ID, "pod %s can't go back: a pod that shares its volumes has run on %s", g.Pod, g.Target)
		}
		m.returnTogether(g, c)
		return m.succeed(g.Pod, g.ID)
	case Returned:
		return m.succeed(g.Pod, g.ID)
	default:
		return m.refuse(g.Pod, g.ID, "%s can't be returned: it is %s", g, g.Phase)
	}
}

func (m *Machine) giveBack(g Migration, c Return) {
	pod := table.At(m.t.pods, g.Pod)
	if c.Ran {
		pod = m.reincarnate(pod, g.Source, g.Epoch+1, Origin{From: g.Target, Kind: OriginFrozen, Move: g.ID, At: c.At, Reason: c.Reason})
	}
	pod.Node, pod.Epoch, pod.Migration = g.Source, g.Epoch+1, ""
	m.putPod(pod)
	m.placeVolumes(pod)
	m.finish(g, Returned, c.Reason)
}

// copyLost returns why the source's frozen copy is no longer available, or "".
func (m *Machine) copyLost(g Migration) (reason string) {
	if !table.Has(m.t.nodes, g.Source) {
		return "the frozen copy of pod " + g.Pod + " is lost: node " + g.Source + " was removed from the mesh"
	}
	return ""
}
