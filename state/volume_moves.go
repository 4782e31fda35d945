package state

import (
	"fmt"
	"slices"

	"github.com/drover-mesh/drover/state/internal/table"
)

// Pods that share a volume are never on two nodes while they run. This file has what that means for their moves.

// needsCompany returns the pods without which p can't leave its node, each with the volume that ties them.
func (v View) needsCompany(p Pod) (pods []Pod, volumes []string) {
	for _, name := range p.Needs.Volumes {
		if p.Borrows(name) && v.Idle(p) {
			continue
		}
		for _, user := range v.beside(p, name) {
			if !v.Idle(user) || !user.Borrows(name) {
				pods, volumes = append(pods, user), append(volumes, name)
			}
		}
	}
	return pods, volumes
}

func (v View) describeTie(p, other Pod, volume string) string {
	const shared = "pod %s uses volume %s too, and "
	switch {
	case other.Deleting:
		return fmt.Sprintf(shared+"is still being removed", other.Name, volume)
	case v.Idle(p) || v.Idle(other):
		return fmt.Sprintf(shared+"they can move only if both run or both are stopped", other.Name, volume)
	}
	return fmt.Sprintf(shared+"must go along, or be stopped if it can't", other.Name, volume)
}

// checkCompany returns why a pod can't move to target in that group, or "". group is zero for a pod that moves alone.
func (v View) checkCompany(p Pod, target string, group Group) (reason string) {
	others, volumes := v.needsCompany(p)
	for i, other := range others {
		if g, moving := v.Migration(other.Migration); group.indexOf(other.Name) < 0 || moving && g.Target != target {
			return v.describeTie(p, other, volumes[i])
		}
	}
	return ""
}

// sharingRules keep a moving pod with the other users of its volumes. An idle borrower can only follow the volume.
func (s scheduler) sharingRules() (rules []rule) {
	if s.Pod == nil || s.Recovery {
		return nil
	}
	only := func(node, why string) {
		rules = append(rules, func(n Node, v *verdict) {
			if n.Name != node {
				v.exclude("%s", why)
			}
		})
	}
	others, volumes := s.view.needsCompany(*s.Pod)
	for i, other := range others {
		only(s.destination(other), s.view.describeTie(*s.Pod, other, volumes[i]))
	}
	for _, name := range s.Pod.Borrowed {
		if volume, ok := s.view.Volume(name); ok && s.view.Idle(*s.Pod) {
			if holder, held := s.view.PodByUID(volume.Pod); held {
				volume.Node = s.destination(holder)
			}
			only(volume.Node, "its volume "+name+" is at "+volume.Node)
		}
	}
	return rules
}

// MovingWith returns the other open migrations of g's group whose pods share volumes with g's, directly or through each other.
func (v View) MovingWith(g Migration) (moves []Migration) {
	if g.Group == "" {
		return nil
	}
	for _, p := range v.connected(table.At(v.t.pods, g.Pod), func(p Pod) bool { return table.At(v.t.migrations, p.Migration).Group == g.Group }) {
		moves = append(moves, table.At(v.t.migrations, p.Migration))
	}
	return moves
}

// returnTogether records a [Return]. It gives the pods back once all that share volumes have one: any other may be running at the target.
func (m *Machine) returnTogether(g Migration, c Return) {
	c.At, c.Reason = canonicalTime(c.At), clip(c.Reason, maxReason)
	g.Returning = &c
	all := append(m.View().MovingWith(g), g)
	if slices.ContainsFunc(all, func(g Migration) bool { return g.Returning == nil }) {
		m.putMigration(g)
		return
	}
	var volumes []string
	for _, g := range all {
		volumes = append(volumes, table.At(m.t.pods, g.Pod).Needs.Volumes...)
		m.giveBack(g, *g.Returning)
	}
	m.settleVolumes(volumes...)
}

// abandonReaders leaves the pods that moved with g on its lost target, where they may be running. The source then destroys their frozen
// copies, whose file locks could block the pod that resumes. It keeps one with another volume, which may be the last copy of that.
func (m *Machine) abandonReaders(g Migration) {
	for _, other := range m.View().MovingWith(g) {
		if pod := table.At(m.t.pods, other.Pod); !slices.ContainsFunc(pod.Needs.Volumes, func(name string) bool { return table.At(m.t.volumes, name).Pod != g.UID }) {
			pod.Migration = ""
			m.putPod(pod)
			m.finish(other, Done, "")
		}
	}
}
