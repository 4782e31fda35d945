package state

import (
	"cmp"

	"github.com/drover-mesh/drover/state/internal/table"
)

// Abort ends a migration before its Activate, so the pod stays on the source. The source thaws the pod only after its Abort has
// succeeded. The first of Activate and Abort in the log wins, and the other is always refused. It is idempotent.
//
// An armed migration ends only with a promise, or after its [Disarm]. Any other Abort recalls it: the command succeeds, but the
// migration stays Reserved until the target has aborted or activated it.
type Abort struct {
	Migration string `json:"migration"`
	Reason    string `json:"reason"`
	// UID and Epoch (the epoch that Activate would have set) are optional if the proposer knows that Reserve was committed. With
	// them, Abort also wins over a Reserve that is still in flight: that Reserve is refused when it arrives.
	UID   string `json:"uid,omitempty"`
	Epoch uint64 `json:"epoch,omitempty"`
	// Group is the group that such a Reserve would join. An Abort of any member aborts the whole [Group].
	Group string `json:"group,omitempty"`
	// Node is the proposer, if that is an end of an armable migration. With Promise, the source has not handed the pod over, or the target has
	// not taken it; and it never will.
	Node    string `json:"node,omitempty"`
	Promise bool   `json:"promise,omitempty"`
}

// Kind implements [Command].
func (Abort) Kind() Kind { return KindAbort }

func (c Abort) requires() (FeatureLevel, string) {
	if c.Node != "" || c.Promise {
		return LevelHandover, earlyHandover
	}
	return groupLevel(c.Group != "")
}

func (c Abort) apply(m *Machine) Result {
	g, ok := table.Get(m.t.migrations, c.Migration)
	if !ok {
		return c.abortUnknown(m)
	}
	switch g.Phase {
	case Reserved:
		c.abortReserved(m, g)
		return m.succeed(g.Pod, g.ID)
	case Aborted:
		return m.succeed(g.Pod, g.ID)
	default:
		return m.refuse(g.Pod, g.ID, "%s can't be aborted: pod %s was activated at %s", g, g.Pod, g.Target)
	}
}

func (c Abort) abortReserved(m *Machine, g Migration) {
	switch {
	case !g.Armed:
		m.abort(g, c.Reason)
	case c.Promise && (c.Node == g.Source || c.Node == g.Target):
		m.abort(g, cmp.Or(g.Reason, c.Reason))
	case g.MayRunAtTarget():
		m.recall(g, c.Reason)
	case c.Node == g.Source:
		m.revive(g)
	}
}

func (m *Machine) abort(g Migration, reason string) {
	pod := table.At(m.t.pods, g.Pod)
	pod.Migration = ""
	m.putPod(pod)
	m.finish(g, Aborted, reason)
	m.settleVolumes(pod.Needs.Volumes...)
}

// abortUnknown aborts a migration that has no record, either because its Reserve has not arrived or because the record was
// pruned. The pod's epoch tells the two apart: if it is still one below the migration's, no Activate was ever applied.
func (c Abort) abortUnknown(m *Machine) Result {
	if reason := checkName("ID of the migration", c.Migration); reason != "" {
		return refused("%s", reason)
	}
	pod, ok := m.View().PodByUID(c.UID)
	if !ok {
		return refused("there is no migration %s", c.Migration)
	}
	if pod.Epoch+1 != c.Epoch {
		return m.refuse(pod.Name, "", "there is no migration %s, and pod %s is at %s in epoch %d", c.Migration, pod.Name, pod.Node, pod.Epoch)
	}
	move := Migration{ID: c.Migration, Pod: pod.Name, UID: pod.UID, Source: pod.Node, Epoch: c.Epoch}
	if group, _ := m.View().Group(c.Group); group.indexOf(pod.Name) >= 0 {
		move.Group = group.ID
	}
	m.finish(move, Aborted, c.Reason)
	return m.succeed(pod.Name, c.Migration)
}
