package state

import (
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

// StartOver is the owner's report that a pod's state is gone from its host, for example after a reboot, or that the frozen copy
// to resume from is gone. The pod restarts from its image on the same node, at the next epoch. With FailoverStandby it resumes
// from its standby instead, on the node that stores it. A pod without a failover policy is refused, because a restart would hide
// the loss. It is idempotent.
type StartOver struct {
	UID string `json:"uid"`
	// Node is the proposer. It must own the pod at Epoch.
	Node  string `json:"node"`
	Epoch uint64 `json:"epoch"`
	// At is the proposer's time.
	At     time.Time `json:"at"`
	Reason string    `json:"reason"`
	// SameFiles says that the standby has all of the pod's files, so that no [Copy] is needed.
	SameFiles bool `json:"sameFiles,omitempty"`
}

// Kind implements [Command].
func (StartOver) Kind() Kind { return KindStartOver }

func (c StartOver) requires() (FeatureLevel, string) {
	if c.SameFiles {
		return UseCopy{}.requires()
	}
	return LevelBase, ""
}

func (c StartOver) apply(m *Machine) Result {
	pod, ok := m.View().PodByUID(c.UID)
	switch {
	case !ok:
		return refused("there is no pod with the UID %s", c.UID)
	case pod.Origin != nil && pod.Origin.Epoch == c.Epoch+1 && pod.Origin.From == c.Node && pod.Origin.Kind != OriginFrozen:
		return m.succeed(pod.Name, "")
	case pod.Node != c.Node || pod.Epoch != c.Epoch:
		return m.refuse(pod.Name, pod.Migration, "pod %s is at %s in epoch %d, not at %s in epoch %d", pod.Name, pod.Node, pod.Epoch, c.Node, c.Epoch)
	case pod.Migration != "":
		return m.refuse(pod.Name, pod.Migration, "pod %s is moving: %s has to end first", pod.Name, table.At(m.t.migrations, pod.Migration))
	case !pod.NeedsLease():
		return m.refuse(pod.Name, "", "pod %s has no failover policy: it never begins anew by itself", pod.Name)
	case pod.Deleting:
		return m.refuse(pod.Name, "", "pod %s is being removed", pod.Name)
	case !encodable(c.At):
		return m.refuse(pod.Name, "", "the time at which pod %s begins anew is not within the years 0 to 9999", pod.Name)
	}
	to, origin := c.Node, Origin{Kind: OriginImage}
	if pod.Failover == FailoverStandby {
		if pod.Standby == nil || pod.Standby.Checkpoint == "" {
			return m.refuse(pod.Name, "", "there was no standby of pod %s yet", pod.Name)
		}
		to = pod.Standby.Node
		var reason string
		if origin, reason = pod.recoveryOrigin(to, pod.Standby.Checkpoint); reason == "" {
			reason = m.checkNewOwner(pod, c.Node, to)
		}
		if reason != "" {
			return m.refuse(pod.Name, "", "%s", reason)
		}
	}
	origin.From, origin.At, origin.Reason = c.Node, c.At, c.Reason
	if !c.SameFiles {
		m.keepLeftFiles(pod, to, c.At)
	}
	m.restart(pod, to, c.Epoch+1, origin)
	return m.succeed(pod.Name, "")
}
