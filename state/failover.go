package state

import (
	"fmt"
	"strings"
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

// A Failover reassigns a pod of a lost node, if the pod is not migrating. The pod restarts from its image, or resumes from its
// standby if its policy says so. The lost node can't run it any more: its lease has expired, and the fence has frozen the pod.
//
// Only the leader proposes it. It is refused in any other term, because a later leader may have granted the node a lease. It is
// idempotent.
//
// The pod's named volumes move to the new node, and their files stay behind as a [Copy]. A stopped pod stays where it is, with its
// data, until it is started. A pod that is being removed waits for its node, unless [FailoverUpdate] applies.
type Failover struct {
	UID string `json:"uid"`
	// Epoch is the pod's epoch when the leader decided.
	Epoch uint64 `json:"epoch"`
	// From is the lost node. To is the node that will start the pod.
	From string `json:"from"`
	To   string `json:"to"`
	// Checkpoint is the standby on To that the pod resumes from, or "" to restart from the image.
	Checkpoint string `json:"checkpoint,omitempty"`
	// Term is the leader's term, see [Reign].
	Term   uint64    `json:"term"`
	At     time.Time `json:"at"`
	Reason string    `json:"reason"`
}

// Kind implements [Command].
func (Failover) Kind() Kind { return KindFailover }

func (c Failover) apply(m *Machine) Result {
	pod, ok := m.View().PodByUID(c.UID)
	if !ok {
		return refused("there is no pod with the UID %s", c.UID)
	}
	if pod.restartedFrom(c.Epoch+1, c.From, c.To, c.Checkpoint) {
		return m.succeed(pod.Name, "")
	}
	if reason := m.checkFailover(pod, c.Term, c.At); reason != "" {
		return m.refuse(pod.Name, pod.Migration, "%s", reason)
	}
	switch {
	case pod.Migration != "":
		return m.refuse(pod.Name, pod.Migration, "pod %s is moving: %s has to end with the failover", pod.Name, table.At(m.t.migrations, pod.Migration))
	case pod.Node != c.From || pod.Epoch != c.Epoch:
		return m.refuse(pod.Name, "", "pod %s is at %s in epoch %d, not at %s in epoch %d", pod.Name, pod.Node, pod.Epoch, c.From, c.Epoch)
	case pod.Deleting:
		return m.refuse(pod.Name, "", "pod %s is being removed", pod.Name)
	case pod.Stopped:
		return m.refuse(pod.Name, "", "pod %s is stopped: it loses nothing where it is", pod.Name)
	}
	if reason := m.checkNewOwner(pod, c.From, c.To); reason != "" {
		return m.refuse(pod.Name, "", "%s", reason)
	}
	origin, reason := pod.recoveryOrigin(c.To, c.Checkpoint)
	if reason != "" {
		return m.refuse(pod.Name, "", "%s", reason)
	}
	origin.From, origin.At, origin.Reason = c.From, c.At, c.Reason
	m.keepLeftFiles(pod, c.To, c.At)
	m.restart(pod, c.To, c.Epoch+1, origin)
	return m.succeed(pod.Name, "")
}

// hasOrigin reports whether the pod's current incarnation has this origin, which identifies a repeated command.
func (p Pod) hasOrigin(epoch uint64, from, to string, kind OriginKind, move string) bool {
	o := p.Origin
	return o != nil && o.Epoch == epoch && o.From == from && o.Kind == kind && o.Move == move && (p.Node == to || p.Epoch > epoch)
}

// restartedFrom is hasOrigin for a restart from a checkpoint, or from the image if checkpoint is "".
func (p Pod) restartedFrom(epoch uint64, from, to, checkpoint string) bool {
	o := p.Origin
	return o != nil && o.Kind != OriginFrozen && o.Checkpoint == checkpoint && p.hasOrigin(epoch, from, to, o.Kind, "")
}

// checkFailover returns why the leader of that term may not take the pod from its node, or "".
func (m *Machine) checkFailover(pod Pod, term uint64, at time.Time) (reason string) {
	switch reason := m.checkTerm(term); {
	case reason != "":
		return "the failover of pod " + pod.Name + " is not this leader's: " + reason
	case !pod.NeedsLease():
		return "pod " + pod.Name + " has no failover policy: its node may run it while it is cut off"
	case !encodable(at):
		return "the time of the failover of pod " + pod.Name + " is not within the years 0 to 9999"
	}
	return ""
}

// checkNewOwner returns why the pod can't restart on node to, or "".
func (m *Machine) checkNewOwner(pod Pod, from, to string) (reason string) {
	if to == from {
		return fmt.Sprintf("pod %s can't be taken from %s and given to it", pod.Name, from)
	}
	if pod.Needs.Pinned != "" {
		return fmt.Sprintf("pod %s can't leave %s: %s", pod.Name, from, pod.Needs.Pinned)
	}
	return m.View().Closed(to, pod.UID, pod.Needs)
}

// restart begins a new incarnation of the pod, on that node and at that epoch.
func (m *Machine) restart(pod Pod, node string, epoch uint64, o Origin) {
	pod = m.reincarnate(pod, node, epoch, o)
	m.putPod(pod)
	m.placeVolumes(pod)
	m.settleVolumes(pod.Needs.Volumes...)
}

// reincarnate returns the record for restart.
func (m *Machine) reincarnate(pod Pod, node string, epoch uint64, o Origin) Pod {
	o.Epoch, o.At, o.Reason, o.Lost = epoch, canonicalTime(o.At), clip(o.Reason, maxReason), clip(pod.describeLoss(o), maxReason)
	pod.Node, pod.Epoch, pod.Migration, pod.DrainedFrom, pod.Origin = node, epoch, "", "", &o
	m.setReady(pod.UID, false)
	if o.Kind != OriginFrozen {
		pod.Standby, pod.Sleep = pod.Standby.settings(), nil // both belong to the previous incarnation
	}
	return pod
}

// describeLoss tells the user what the pod loses by restarting from o. It returns "" if that is nothing.
func (p Pod) describeLoss(o Origin) string {
	if o.Kind == OriginFrozen && p.Sleep != nil { // a target wakes no pod before its move is complete
		return ""
	}
	if o.Kind == OriginFrozen {
		return fmt.Sprintf("what it did on %s after its move %s had brought it there, and its TCP connections", o.From, o.Move)
	}
	if o.Kind == OriginStandby && p.CommitsOutput() {
		return fmt.Sprintf("nothing that anybody has heard of: what it did after %s had not left it", o.Taken.Format("2006-01-02 15:04:05 MST"))
	}
	if o.Checkpoint != "" {
		return fmt.Sprintf("the last %s: what it did after %s, and its TCP connections", o.At.Sub(o.Taken).Round(time.Second), o.Taken.Format("2006-01-02 15:04:05 MST"))
	}
	lost := "its memory, its TCP connections and all files that it had written"
	if len(p.Needs.Volumes) > 0 {
		lost += ", also to its volumes " + strings.Join(p.Needs.Volumes, ", ")
	}
	return lost
}
