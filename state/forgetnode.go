package state

import (
	"strings"
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

// ForgetNode removes a node and revokes its certificates, so the host can only come back by joining again. The node must have no
// volumes, open migrations or pods other than daemons. It succeeds for an unknown node.
//
// With DeletePods, the node may be the source of an Activated migration. A target that is still fetching memory from it then
// learns that the pages will never arrive.
type ForgetNode struct {
	Name string `json:"name"`
	// DeletePods also removes the node's pods and volumes, for a host that is lost with its data.
	DeletePods bool `json:"deletePods,omitempty"`
	// At is the proposer's time. Without it, the revocation is never pruned.
	At time.Time `json:"at,omitzero"`
}

// Kind implements [Command].
func (ForgetNode) Kind() Kind { return KindForgetNode }

func (c ForgetNode) apply(m *Machine) Result {
	v := m.View()
	for _, g := range v.OpenMigrations() {
		lost := c.DeletePods && g.Phase == Activated && g.Source == c.Name
		if (g.Source == c.Name || g.Target == c.Name) && !lost {
			return refused("node %s takes part in %s", c.Name, g)
		}
	}
	var owned []string
	for _, pod := range v.PodsAt(c.Name) {
		if !pod.Needs.Daemon {
			owned = append(owned, pod.Name)
		}
	}
	volumes := v.VolumesAt(c.Name)
	switch {
	case len(owned) > 0 && !c.DeletePods:
		return refused("node %s still has %s: move or remove them first", c.Name, strings.Join(owned, ", "))
	case len(volumes) > 0 && !c.DeletePods:
		return refused("node %s still has volume %s: remove it first, or move it with its pod", c.Name, volumes[0].Name)
	}
	if !encodable(c.At) {
		return refused("the time at which node %s is removed is not within the years 0 to 9999", c.Name)
	}
	for _, pod := range v.PodsAt(c.Name) {
		m.dropPod(pod)
	}
	for _, volume := range volumes {
		m.dropVolume(volume)
	}
	for name := range m.t.podsDrained.names(c.Name) {
		pod := table.At(m.t.pods, name)
		pod.DrainedFrom = ""
		m.putPod(pod)
	}
	m.forgetSpareCopies(c.Name)
	m.revokeNode(c.Name, c.At)
	table.Remove(&m.t.nodes, c.Name)
	return Result{OK: true}
}
