package state

import (
	"fmt"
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
	// DeletePods also removes the node's pods and volumes, for a host that is lost with its data. From [LevelCopies] on, a volume
	// with a standby continues from that.
	DeletePods bool `json:"deletePods,omitempty"`
	// At is the proposer's time. Without it, the revocation is never pruned.
	At time.Time `json:"at,omitzero"`
	// UseStandbys makes DeletePods resume the pods that have a standby, whatever their policy.
	UseStandbys bool `json:"useStandbys,omitempty"`
	// EndMoves first ends the node's migrations, for a host that is off and stays off. It needs At. Pods that were moving to the node
	// go back to their frozen copies.
	EndMoves bool `json:"endMoves,omitempty"`
}

// Kind implements [Command].
func (ForgetNode) Kind() Kind { return KindForgetNode }

func (c ForgetNode) requires() (FeatureLevel, string) {
	if c.EndMoves {
		return LevelHandover, "ending the moves of a removed node"
	}
	if c.UseStandbys {
		return LevelCopies, "resuming the pods of a removed node"
	}
	return LevelBase, ""
}

func (c ForgetNode) apply(m *Machine) Result {
	if !encodable(c.At) || c.EndMoves && c.At.IsZero() {
		return refused("the time at which node %s is removed is not within the years 0 to 9999", c.Name)
	}
	next := m.View().draft() // a refusal must change nothing
	if reason := c.leaveMoves(next); reason != "" {
		return refused("%s", reason)
	}
	v := next.View()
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
	if reason := c.takeData(next); reason != "" {
		return refused("%s", reason)
	}
	m.t = next.t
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

// WithMovesEnded returns the view as [ForgetNode.EndMoves] leaves it for the rest of c.
func (v View) WithMovesEnded(c ForgetNode) View {
	m := v.draft()
	c.leaveMoves(m)
	return m.View()
}

// leaveMoves returns why the node's migrations can't do without it, or "".
func (c ForgetNode) leaveMoves(m *Machine) (reason string) {
	for _, g := range m.View().OpenMigrations() {
		switch g = table.At(m.t.migrations, g.ID); { // it may have ended with an earlier one
		case !g.Phase.Open(), g.Source != c.Name && g.Target != c.Name:
		case g.Phase == Activated && g.Source == c.Name && (c.DeletePods || c.EndMoves):
		case !c.EndMoves:
			return "node " + c.Name + " takes part in " + g.String()
		case g.Source == c.Name && g.MayRunAtTarget():
			return fmt.Sprintf("pod %s may be running at %s: wait until that node has ended the move, or remove it first if it is lost too", g.Pod, g.Target)
		default:
			c.endMove(m, g)
		}
	}
	return ""
}

func (c ForgetNode) endMove(m *Machine, g Migration) {
	reason := "node " + c.Name + " was removed"
	switch {
	case g.Phase == Reserved && g.Armed && g.Target == c.Name: // only the source knows whether it has handed the pod over
		m.disarm(g, c.At, reason)
	case g.Phase == Reserved:
		m.abort(g, reason)
	case g.NoReturn || m.copyLost(g) != "":
		Complete{Migration: g.ID, Node: g.Target}.apply(m) // so the pod goes with the node
	default:
		m.returnTogether(g, Return{Migration: g.ID, Node: g.Target, Reason: reason, Ran: true, At: c.At})
	}
}

// takeData drops the node's pods, volumes and copies, except for what continues from a standby.
func (c ForgetNode) takeData(m *Machine) (reason string) {
	for _, pod := range m.View().PodsAt(c.Name) {
		pod = table.At(m.t.pods, pod.Name) // an earlier pod may have taken its volume away
		s := pod.Standby
		if !c.UseStandbys || !pod.hasStandby() || pod.Deleting || s.Node == c.Name || !table.Has(m.t.nodes, s.Node) {
			m.keepStandbyVolumes(pod)
			m.dropPod(pod)
			continue
		}
		if reason := m.checkNewOwner(pod, c.Name, s.Node); reason != "" {
			return "pod " + pod.Name + " can't resume from its standby: " + reason
		}
		m.restart(pod, s.Node, pod.Epoch+1, Origin{
			From: c.Name, Kind: OriginStandby, Checkpoint: s.Checkpoint, Taken: s.Taken, At: c.At, Reason: "node " + c.Name + " was removed",
		})
	}
	for _, lost := range m.View().CopiesAt(c.Name) {
		table.Remove(&m.t.copies, lost.Name)
	}
	for _, volume := range m.View().VolumesAt(c.Name) {
		s, ok := m.View().StandbyCopy(volume.Name)
		if !ok {
			m.dropVolume(volume)
			continue
		}
		if reason := m.View().checkSpareCopies(s.Node, "", []string{volume.Name}); reason != "" {
			return reason
		}
		m.useCopy(s, volume.Name)
	}
	return ""
}
