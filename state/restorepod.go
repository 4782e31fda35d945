package state

import (
	"cmp"
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

// RestorePod restarts a stopped pod from a checkpoint, at the next epoch, on a node that stores the checkpoint. Everything that
// the pod did after the checkpoint is lost. Propose it once the pod has stopped and the node has all the data it needs. It is
// idempotent.
//
// The pod's named volumes move to that node, with their contents from the checkpoint.
type RestorePod struct {
	UID string `json:"uid"`
	// Epoch and From are the pod's expected epoch and node.
	Epoch uint64 `json:"epoch"`
	From  string `json:"from"`
	// To is the node that stores the checkpoint. It may be From.
	To string `json:"to"`
	// Checkpoint is the checkpoint's name on To, and Taken its time.
	Checkpoint string    `json:"checkpoint"`
	Taken      time.Time `json:"taken"`
	// At is the proposer's time.
	At time.Time `json:"at"`
	// Successor, if set, is restored instead of the pod. To must then have the pod's named volumes.
	Successor *Successor `json:"successor,omitempty"`
}

// Kind implements [Command].
func (RestorePod) Kind() Kind { return KindRestorePod }

func (c RestorePod) requires() (FeatureLevel, string) {
	if c.Successor != nil {
		return LevelWorkloads, "restoring a checkpoint with other images or another address than its pod has"
	}
	return LevelBase, ""
}

func (c RestorePod) apply(m *Machine) Result {
	pod, ok := m.View().PodByUID(c.UID)
	switch {
	case !ok:
		return refused("there is no pod with the UID %s", c.UID)
	case pod.restartedFrom(c.Epoch+1, c.From, c.To, c.Checkpoint), pod.Next != nil && c.Successor != nil && pod.Next.UID == c.Successor.UID:
		return m.succeed(pod.Name, "")
	case pod.Node != c.From || pod.Epoch != c.Epoch:
		return m.refuse(pod.Name, pod.Migration, "pod %s is at %s in epoch %d, not at %s in epoch %d", pod.Name, pod.Node, pod.Epoch, c.From, c.Epoch)
	case pod.Migration != "":
		return m.refuse(pod.Name, pod.Migration, "pod %s is moving: %s has to end first", pod.Name, table.At(m.t.migrations, pod.Migration))
	case pod.Deleting:
		return m.refuse(pod.Name, "", "pod %s is being removed", pod.Name)
	case !pod.Stopped:
		return m.refuse(pod.Name, "", "pod %s runs: it has to be stopped first", pod.Name)
	case !encodable(c.At) || !encodable(c.Taken):
		return m.refuse(pod.Name, "", "the times of the checkpoint of pod %s are not within the years 0 to 9999", pod.Name)
	}
	if reason := checkName("name of the checkpoint", c.Checkpoint); reason != "" {
		return m.refuse(pod.Name, "", "%s", reason)
	}
	if reason := cmp.Or(m.View().checkSoleUser(pod), m.View().checkSpareCopies(c.To, "", pod.Borrowed)); reason != "" {
		return m.refuse(pod.Name, "", "%s", reason)
	}
	if c.To != c.From {
		if reason := m.checkNewOwner(pod, c.From, c.To); reason != "" {
			return m.refuse(pod.Name, "", "%s", reason)
		}
	}
	if c.Successor != nil {
		return c.replace(m, pod)
	}
	m.usePermit(PermitRestore, pod.Name)
	pod.Stopped, pod.StopReason, pod.Borrowed = false, "", nil
	m.restart(pod, c.To, c.Epoch+1, Origin{
		From: c.From, Kind: OriginCheckpoint, Checkpoint: c.Checkpoint, Taken: canonicalTime(c.Taken), At: c.At, Reason: "somebody has asked for it",
	})
	return m.succeed(pod.Name, "")
}
