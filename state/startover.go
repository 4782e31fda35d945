package state

import "time"

// StartOver is the word of a pod's owner that nothing is left of the pod on its host, say after a reboot, or of the frozen copy
// from which it was to go on: it begins anew from its image, on the same node, at the next epoch. Only a pod with a failover
// policy does: of any other, the loss must not be hidden by a start. One that has a standby goes on from that, on the node that has it.
// Twice is once.
type StartOver struct {
	UID string `json:"uid"`
	// Node proposes; it owns the pod, at Epoch.
	Node  string `json:"node"`
	Epoch uint64 `json:"epoch"`
	// At is the proposer's time.
	At     time.Time `json:"at"`
	Reason string    `json:"reason"`
}

// Kind implements [Command].
func (StartOver) Kind() Kind { return KindStartOver }

func (c StartOver) apply(m *Machine) Result {
	pod, ok := m.View().PodByUID(c.UID)
	switch {
	case !ok:
		return refused("there is no pod with the UID %s", c.UID)
	case pod.Origin != nil && pod.Origin.Epoch == c.Epoch+1 && pod.Origin.From == c.Node && pod.Origin.Kind != OriginFrozen:
		return m.won(pod.Name, "")
	case pod.Node != c.Node || pod.Epoch != c.Epoch:
		return m.lost(pod.Name, pod.Migration, "pod %s is at %s in epoch %d, not at %s in epoch %d", pod.Name, pod.Node, pod.Epoch, c.Node, c.Epoch)
	case pod.Migration != "":
		return m.lost(pod.Name, pod.Migration, "pod %s is moving: %s has to end first", pod.Name, m.t.migrations.at(pod.Migration))
	case !pod.NeedsLease():
		return m.lost(pod.Name, "", "pod %s has no failover policy: it never begins anew by itself", pod.Name)
	case pod.Deleting:
		return m.lost(pod.Name, "", "pod %s is being removed", pod.Name)
	case !writable(c.At):
		return m.lost(pod.Name, "", "the time at which pod %s begins anew is not within the years 0 to 9999", pod.Name)
	}
	to, origin := c.Node, Origin{Kind: OriginImage}
	if pod.Failover == FailoverStandby {
		if pod.Standby == nil || pod.Standby.Checkpoint == "" {
			return m.lost(pod.Name, "", "there was no standby of pod %s yet", pod.Name)
		}
		to = pod.Standby.Node
		var reason string
		if origin, reason = pod.loss(to, pod.Standby.Checkpoint); reason == "" {
			reason = m.closedTo(pod, c.Node, to)
		}
		if reason != "" {
			return m.lost(pod.Name, "", "%s", reason)
		}
	}
	origin.From, origin.At, origin.Reason = c.Node, c.At, c.Reason
	m.beginAnew(pod, to, c.Epoch+1, origin)
	return m.won(pod.Name, "")
}
