package pod

import (
	"fmt"

	"github.com/drover-mesh/drover/state"
)

// Failover returns what happens to the pod when its node is lost. "" means that the pod waits for the node.
func (m *Manifest) Failover() state.FailoverPolicy {
	return state.FailoverPolicy(m.pod.Annotations[failoverKey])
}

// failoverBlocker returns why the pod can't restart on another node, or "". A nodeName is no obstacle: it only selects
// the first node.
func (m *Manifest) failoverBlocker() string {
	needs := m.Needs()
	switch {
	case needs.Pinned != "":
		return needs.Pinned
	case len(needs.Volumes) > 0:
		return fmt.Sprintf("the data of its volume %s is on one node only; set %s: %s to keep a copy on another node",
			needs.Volumes[0], failoverKey, state.FailoverStandby)
	}
	return ""
}
