package state

import (
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

// AbortAndFailover ends a migration whose owning node is lost, and reassigns the pod in the same command. It competes with
// Activate, Abort, Complete and Return: the first in the log wins. In other respects it works like [Failover]. It is idempotent.
//
// If the migration is Reserved, the source owns the pod. The migration becomes Aborted, and the pod restarts on To from its
// image. That is refused while the pod may run at the target, see [Arm].
//
// If it is Activated, the target owns the pod, and the source's frozen copy is the newest state left. The migration becomes
// FailedOver, and the pod resumes from that copy. It restarts from its image on another node only if the source is lost or
// removed too.
type AbortAndFailover struct {
	Migration string `json:"migration"`
	UID       string `json:"uid"`
	// Epoch is the pod's epoch when the leader decided. It shows whether Activate had been applied.
	Epoch uint64 `json:"epoch"`
	// From is the lost node that owns the pod. To is the node that will run it.
	From string `json:"from"`
	To   string `json:"to"`
	// Checkpoint is as in [Failover]. It applies unless the pod resumes from the frozen copy.
	Checkpoint string `json:"checkpoint,omitempty"`
	// SourceLost means that the source of an Activated migration is also lost or removed.
	SourceLost bool `json:"sourceLost,omitempty"`
	// Term is the leader's term, see [Reign].
	Term   uint64    `json:"term"`
	At     time.Time `json:"at"`
	Reason string    `json:"reason"`
}

// Kind implements [Command].
func (AbortAndFailover) Kind() Kind { return KindAbortAndFailover }

func (c AbortAndFailover) apply(m *Machine) Result {
	g, ok := table.Get(m.t.migrations, c.Migration)
	if !ok || g.UID != c.UID {
		return refused("there is no migration %s of a pod with the UID %s", c.Migration, c.UID)
	}
	pod, ok := m.View().PodByUID(c.UID)
	if !ok {
		return refused("there is no pod with the UID %s", c.UID)
	}
	// The migration's epoch is reserved for its Activate, even if that never won.
	epoch, frozen := g.Epoch+1, c.Epoch == g.Epoch && c.To == g.Source
	if frozen && pod.hasOrigin(epoch, c.From, c.To, OriginFrozen, g.ID) || !frozen && pod.restartedFrom(epoch, c.From, c.To, c.Checkpoint) {
		return m.succeed(pod.Name, g.ID)
	}
	if reason := m.checkFailover(pod, c.Term, c.At); reason != "" {
		return m.refuse(pod.Name, g.ID, "%s", reason)
	}
	switch {
	case !g.Phase.Open():
		return m.refuse(pod.Name, g.ID, "%s is over: %s", g, g.Phase)
	case g.MayRunAtTarget():
		return m.refuse(pod.Name, g.ID, "pod %s may be running at %s", pod.Name, g.Target)
	case pod.Node != c.From || pod.Epoch != c.Epoch:
		return m.refuse(pod.Name, g.ID, "pod %s is at %s in epoch %d, not at %s in epoch %d", pod.Name, pod.Node, pod.Epoch, c.From, c.Epoch)
	}
	if reason := c.checkTarget(m, pod, g, frozen); reason != "" {
		return m.refuse(pod.Name, g.ID, "%s", reason)
	}
	origin := Origin{Kind: OriginFrozen, Move: g.ID}
	if !frozen {
		var reason string
		if origin, reason = pod.recoveryOrigin(c.To, c.Checkpoint); reason != "" {
			return m.refuse(pod.Name, g.ID, "%s", reason)
		}
	}
	origin.From, origin.At, origin.Reason = c.From, c.At, c.Reason
	phase := Aborted
	if g.Phase == Activated {
		phase = FailedOver
	}
	if frozen {
		m.abandonReaders(g)
	}
	m.finish(g, phase, c.Reason)
	m.keepLeftFiles(pod, c.To, c.At)
	m.restart(pod, c.To, epoch, origin)
	return m.succeed(pod.Name, g.ID)
}

// checkTarget returns why To can't take the pod, or "". The source takes its own copy back as long as it is in the mesh, as in
// [Return]. That includes a pod that is being removed, because the migration can't end otherwise.
func (c AbortAndFailover) checkTarget(m *Machine, pod Pod, g Migration, frozen bool) (reason string) {
	switch {
	case frozen:
		return m.copyLost(g)
	case g.Phase == Activated && !c.SourceLost:
		return "the newest state of pod " + pod.Name + " is the frozen copy at " + g.Source + ": it goes on there"
	case pod.Deleting:
		return "pod " + pod.Name + " is being removed"
	}
	return m.checkNewOwner(pod, c.From, c.To)
}
