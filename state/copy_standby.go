package state

import (
	"slices"
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

// A standby belongs to one pod, but its volumes outlive that pod. This file protects them until the next pod has a standby.

func (p Pod) hasStandby() bool { return p.Standby != nil && p.Standby.Checkpoint != "" }

// StandbyCopy returns the copy that a volume would continue from.
func (v View) StandbyCopy(volume string) (Copy, bool) {
	for _, c := range table.All(v.t.copies) {
		if c.Kind == CopyStandby && c.Volume == volume && c.Kept() {
			return c, true
		}
	}
	return Copy{}, false
}

// keepStandbyVolumes makes copies of the volumes in the standby of a pod that is about to be dropped.
func (m *Machine) keepStandbyVolumes(pod Pod) {
	if !pod.hasStandby() || !table.Has(m.t.nodes, pod.Standby.Node) {
		return
	}
	for _, name := range pod.Needs.Volumes {
		m.addCopy(Copy{
			Kind: CopyStandby, Node: pod.Standby.Node, Volume: name, Pod: pod.Name, UID: pod.UID, At: pod.Standby.Taken, Standby: pod.Standby,
			// With output commit, clients have seen the pod's last output, which no standby has.
			FailsOver: pod.Failover == FailoverStandby && !pod.CommitsOutput(),
		})
	}
}

// dropStandbyCopies is for volumes that have a newer standby, or need none any more.
func (m *Machine) dropStandbyCopies(volumes ...string) {
	for _, c := range table.All(m.t.copies) {
		if c.Kind == CopyStandby && c.Kept() && slices.Contains(volumes, c.Volume) || slices.Contains(volumes, c.Becomes) {
			c.Deleting = true
			m.putCopy(c)
		}
	}
}

// awaitingPod returns the standby copies of the volumes that lie on another node, between a pod and its replacement.
func (v View) awaitingPod() (all []Copy) {
	for _, c := range table.All(v.t.copies) {
		if !c.FailsOver || !c.Kept() || !v.AwaitsReplacement(c.Pod) {
			continue
		}
		if volume, ok := v.Volume(c.Volume); ok && volume.Pod == "" && volume.Node != c.Node {
			all = append(all, c)
		}
	}
	return all
}

// FailoverUpdate is [Failover] for an applied pod that is being replaced: the old pod is ending or gone, or the new one has no standby
// yet. The pod on the lost node is dropped, so that the controller creates another. Its volumes continue from the last standby's files.
type FailoverUpdate struct {
	Pod string `json:"pod"`
	// UID is that of the placed pod, or "" if there is none.
	UID  string    `json:"uid,omitempty"`
	From string    `json:"from"`
	Term uint64    `json:"term"`
	At   time.Time `json:"at"`
}

// Kind implements [Command].
func (FailoverUpdate) Kind() Kind { return KindFailoverUpdate }

func (FailoverUpdate) requires() (FeatureLevel, string) {
	return LevelCopies, "a failover during an update"
}

func (c FailoverUpdate) apply(m *Machine) Result {
	next := m.View().draft() // a refusal must change nothing
	if reason := c.try(next); reason != "" {
		return refused("%s", reason)
	}
	m.t = next.t
	return Result{OK: true}
}

func (c FailoverUpdate) try(m *Machine) (reason string) {
	pod, placed := m.View().Pod(c.Pod)
	if _, wanted := m.View().ObjectNamed(ObjectPod, c.Pod); !wanted || pod.UID != c.UID {
		return "it was removed or replaced"
	}
	if !placed {
		pod = Pod{Name: c.Pod, Node: c.From}
		for _, s := range m.View().awaitingPod() {
			if s.Pod == c.Pod && table.At(m.t.volumes, s.Volume).Node == c.From {
				pod.UID, pod.Failover, pod.Needs.Volumes = s.UID, FailoverStandby, append(pod.Needs.Volumes, s.Volume)
			}
		}
	}
	if reason := m.checkFailover(pod, c.Term, c.At); reason != "" {
		return reason
	}
	if pod.Node != c.From || pod.Migration != "" || pod.Stopped || placed && !m.View().updating(pod) {
		return "it is not being updated on " + c.From
	}
	m.keepLeftFiles(pod, "", c.At)
	if placed {
		m.removePod(pod)
	}
	return m.continueVolumes(pod)
}

// updating reports whether a placed pod needs [FailoverUpdate] instead of [Failover].
func (v View) updating(pod Pod) bool {
	_, wanted := v.ObjectNamed(ObjectPod, pod.Name)
	return wanted && (pod.Deleting || pod.Failover == FailoverStandby && !pod.hasStandby() &&
		slices.ContainsFunc(pod.Needs.Volumes, func(name string) bool { _, ok := v.StandbyCopy(name); return ok }))
}

// continueVolumes takes the volumes of a dropped pod from its node.
func (m *Machine) continueVolumes(pod Pod) (reason string) {
	to := ""
	for _, name := range pod.Needs.Volumes {
		s, ok := m.View().StandbyCopy(name)
		switch {
		case !ok || s.Node == pod.Node || to != "" && s.Node != to:
			return "no other node has a standby of all its volumes"
		case !s.FailsOver || pod.Failover != FailoverStandby:
			return "the standby of its volumes may lack writes that its policy does not allow it to lose"
		}
		if reason := m.View().checkSpareCopies(s.Node, "", []string{name}); reason != "" {
			return reason
		}
		to = s.Node
		m.useCopy(s, name)
	}
	return ""
}

// Standby returns the standby whose files the command would use, or nil, and why the command would be refused, or "".
func (c FailoverUpdate) Standby(v View) (standby *Standby, reason string) {
	after, r := v.Try(c)
	for _, s := range after.Copies() {
		if before, _ := v.Copy(s.Name); s.Becomes != before.Becomes {
			standby = s.Standby
		}
	}
	return standby, r.Reason
}
