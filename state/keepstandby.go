package state

import (
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

// KeepStandby is the owner's report that a node has stored a newer, complete standby of a pod. A failover then resumes from that
// standby. One that is older than the recorded one, or from an earlier epoch, is refused. It is idempotent.
type KeepStandby struct {
	UID string `json:"uid"`
	// Epoch and Owner are the pod's epoch and node when the checkpoint was taken.
	Epoch uint64 `json:"epoch"`
	Owner string `json:"owner"`
	// Node stores the standby, under the name Checkpoint.
	Node       string        `json:"node"`
	Checkpoint string        `json:"checkpoint"`
	Taken      time.Time     `json:"taken"`
	Paused     time.Duration `json:"paused"`
	// Run is [Standby.Run] when the checkpoint was taken.
	Run int `json:"run,omitempty"`
}

// Kind implements [Command].
func (KeepStandby) Kind() Kind { return KindKeepStandby }

func (c KeepStandby) apply(m *Machine) Result {
	pod, ok := m.View().PodByUID(c.UID)
	switch {
	case !ok:
		return refused("there is no pod with the UID %s", c.UID)
	case pod.Standby == nil:
		return m.refuse(pod.Name, pod.Migration, "no standby of pod %s is asked for any more", pod.Name)
	case pod.Node != c.Owner || pod.Epoch != c.Epoch:
		return m.refuse(pod.Name, pod.Migration, "pod %s is at %s in epoch %d, not at %s in epoch %d", pod.Name, pod.Node, pod.Epoch, c.Owner, c.Epoch)
	case pod.Standby.Run != c.Run:
		return m.refuse(pod.Name, pod.Migration, "pod %s was stopped since", pod.Name)
	case pod.Standby.Checkpoint == c.Checkpoint && pod.Standby.Node == c.Node:
		return m.succeed(pod.Name, pod.Migration)
	case c.Node == c.Owner:
		return m.refuse(pod.Name, pod.Migration, "a standby of pod %s on %s would be lost with the pod", pod.Name, c.Node)
	case !encodable(c.Taken):
		return m.refuse(pod.Name, pod.Migration, "the time of the standby of pod %s is not within the years 0 to 9999", pod.Name)
	case c.Epoch == pod.Standby.Epoch && !canonicalTime(c.Taken).After(pod.Standby.Taken): // same epoch, so the same node's clock
		return m.refuse(pod.Name, pod.Migration, "there is a newer standby of pod %s", pod.Name)
	}
	if !table.Has(m.t.nodes, c.Node) {
		return m.refuse(pod.Name, pod.Migration, "%s", unknownNode(c.Node))
	}
	if reason := checkName("name of the checkpoint", c.Checkpoint); reason != "" {
		return m.refuse(pod.Name, pod.Migration, "%s", reason)
	}
	next := *pod.Standby
	next.Node, next.Checkpoint, next.Epoch, next.Taken, next.Paused = c.Node, c.Checkpoint, c.Epoch, canonicalTime(c.Taken), c.Paused
	pod.Standby = &next
	m.putPod(pod)
	m.dropStandbyCopies(pod.Needs.Volumes...)
	return m.succeed(pod.Name, pod.Migration)
}
