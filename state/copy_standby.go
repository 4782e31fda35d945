package state

import (
	"encoding/json"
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

// awaitingPods returns a stand-in for each applied pod that has no node yet, and wants a volume that could fail over. It has the
// node of that volume, and all of the pod's volumes that exist.
func (v View) awaitingPods() (all []Pod) {
	unused := map[string]Copy{}
	for _, c := range table.All(v.t.copies) {
		if volume, ok := v.Volume(c.Volume); ok && c.FailsOver && c.Kept() && v.unwritten(c.Volume, volume.Node) && volume.Node != c.Node {
			unused[c.Volume] = c
		}
	}
	if len(unused) == 0 {
		return nil
	}
	for _, o := range v.Objects(ObjectPod) {
		volumes := v.AwaitedVolumes(o)
		if i := slices.IndexFunc(volumes, func(name string) bool { return unused[name].FailsOver }); i >= 0 {
			all = append(all, Pod{
				Name: o.QualifiedName(), UID: unused[volumes[i]].UID, Node: table.At(v.t.volumes, volumes[i]).Node,
				Failover: FailoverStandby, Needs: Needs{Volumes: volumes},
			})
		}
	}
	return all
}

// AwaitedVolumes returns the existing volumes that a Pod object names, if its pod is still to be created.
func (v View) AwaitedVolumes(o Object) (names []string) {
	var pod struct {
		Spec struct {
			Volumes []struct{ PersistentVolumeClaim struct{ ClaimName string } }
		}
	}
	if table.Has(v.t.pods, o.QualifiedName()) || !o.Status.Finished.IsZero() || json.Unmarshal(o.Manifest, &pod) != nil {
		return nil
	}
	for _, volume := range pod.Spec.Volumes {
		if name := QualifiedName(o.Namespace, volume.PersistentVolumeClaim.ClaimName); table.Has(v.t.volumes, name) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// FailoverUpdate is [Failover] for an applied pod that is being replaced: the old pod is ending or gone, or the new one has no standby
// yet. The pod on the lost node is dropped, so that the controller creates another. Its volumes continue from the last standby's files.
// If its Pod object is gone, they stay where they are until another pod wants them.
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
	if pod.UID != c.UID {
		return "it was removed or replaced"
	}
	for _, standIn := range m.View().awaitingPods() {
		if standIn.Name == c.Pod {
			pod = standIn
		}
	}
	if reason := m.checkFailover(pod, c.Term, c.At); reason != "" {
		return reason
	}
	if pod.Node != c.From || pod.Migration != "" || pod.Stopped || placed && !m.View().updating(pod) {
		return "it is not being updated on " + c.From
	}
	if _, wanted := m.View().ObjectNamed(ObjectPod, c.Pod); !wanted {
		return m.abandon(pod, c.At)
	}
	m.keepLeftFiles(pod, "", c.At)
	if placed {
		m.removePod(pod)
	}
	return m.continueVolumes(pod)
}

// abandon drops a deleted pod without its node, so that its name and volumes are free for a workload's next pod. The record of its
// files makes the node remove it before another pod gets those volumes there.
func (m *Machine) abandon(pod Pod, at time.Time) (reason string) {
	files := pod.ownFiles(at)
	files.Deleting = true
	m.addCopy(files)
	m.removePod(pod)
	for _, name := range pod.Needs.Volumes {
		if s, _ := m.View().StandbyCopy(name); !s.FailsOver {
			return "volume " + name + " has no standby to continue from"
		}
	}
	return ""
}

// applied reports whether a pod was made from a Pod object, or is being taken over by one.
func (v View) applied(pod Pod) bool {
	_, wanted := v.ObjectNamed(ObjectPod, pod.Name)
	return wanted || pod.Object.UID != ""
}

// updating reports whether a placed pod needs [FailoverUpdate] instead of [Failover].
func (v View) updating(pod Pod) bool {
	return v.applied(pod) && (pod.Deleting || pod.Failover == FailoverStandby && !pod.hasStandby() &&
		slices.ContainsFunc(pod.Needs.Volumes, func(name string) bool { _, ok := v.StandbyCopy(name); return ok }))
}

// continueVolumes takes the volumes of a dropped pod from its node.
func (m *Machine) continueVolumes(pod Pod) (reason string) {
	to := ""
	for _, name := range pod.Needs.Volumes {
		s, ok := m.View().StandbyCopy(name)
		switch {
		case !m.View().unwritten(name, pod.Node):
			return "volume " + name + " is in use, or on another node"
		case !ok || s.Node == pod.Node || to != "" && s.Node != to:
			return "no other node has a standby of all its volumes"
		case table.At(m.t.nodes, s.Node).Cordoned:
			return "the standby of its volumes is on " + s.Node + ", which is cordoned"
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
