package state

import "time"

// RestorePod has a stopped pod begin anew from a checkpoint, at a node that has that, at the next epoch: what it did since is
// given up. It is proposed once the pod has been stopped, and all that the node needs for it is there. Twice is once.
//
// The pod's named volumes are that node's from then on, with what they held at the checkpoint.
type RestorePod struct {
	UID string `json:"uid"`
	// Epoch is the pod's when that was decided, and From its node.
	Epoch uint64 `json:"epoch"`
	From  string `json:"from"`
	// To is the node that has the checkpoint; it may be From.
	To string `json:"to"`
	// Checkpoint is its name at To, and Taken when it was made.
	Checkpoint string    `json:"checkpoint"`
	Taken      time.Time `json:"taken"`
	// At is the proposer's time.
	At time.Time `json:"at"`
}

// Kind implements [Command].
func (RestorePod) Kind() Kind { return KindRestorePod }

func (c RestorePod) apply(m *Machine) Result {
	pod, ok := m.View().PodByUID(c.UID)
	switch {
	case !ok:
		return refused("there is no pod with the UID %s", c.UID)
	case pod.beganAt(c.Epoch+1, c.From, c.To, c.Checkpoint):
		return m.won(pod.Name, "")
	case pod.Node != c.From || pod.Epoch != c.Epoch:
		return m.lost(pod.Name, pod.Migration, "pod %s is at %s in epoch %d, not at %s in epoch %d", pod.Name, pod.Node, pod.Epoch, c.From, c.Epoch)
	case pod.Migration != "":
		return m.lost(pod.Name, pod.Migration, "pod %s is moving: %s has to end first", pod.Name, m.t.migrations.at(pod.Migration))
	case pod.Deleting:
		return m.lost(pod.Name, "", "pod %s is being removed", pod.Name)
	case !pod.Stopped:
		return m.lost(pod.Name, "", "pod %s runs: it has to be stopped first", pod.Name)
	case !writable(c.At) || !writable(c.Taken):
		return m.lost(pod.Name, "", "the times of the checkpoint of pod %s are not within the years 0 to 9999", pod.Name)
	}
	if reason := checkName("name of the checkpoint", c.Checkpoint); reason != "" {
		return m.lost(pod.Name, "", "%s", reason)
	}
	if c.To != c.From {
		if reason := m.closedTo(pod, c.From, c.To); reason != "" {
			return m.lost(pod.Name, "", "%s", reason)
		}
	}
	pod.Stopped = false
	m.beginAnew(pod, c.To, c.Epoch+1, Origin{
		From: c.From, Kind: OriginCheckpoint, Checkpoint: c.Checkpoint, Taken: instant(c.Taken), At: c.At, Reason: "somebody has asked for it",
	})
	return m.won(pod.Name, "")
}
