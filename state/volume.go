package state

import (
	"cmp"

	"github.com/drover-mesh/drover/state/internal/table"
)

// A Volume is a named directory that outlives its pods. It is stored on one node, and moves with its pod.
type Volume struct {
	Name string `json:"name"`
	// Node stores the files.
	Node string `json:"node"`
	// Pod is the UID of the pod that holds it, or "" if no pod of its node uses it. See [Pod.Borrowed].
	Pod string `json:"pod,omitempty"`
}

// DeleteVolume removes the record of an unused volume. The volume's node proposes it and then deletes the files, so files left by
// a crash belong to no volume. It succeeds for an unknown volume.
type DeleteVolume struct {
	Name string `json:"name"`
	// Node is the proposer.
	Node string `json:"node"`
}

// Kind implements [Command].
func (DeleteVolume) Kind() Kind { return KindDeleteVolume }

func (c DeleteVolume) apply(m *Machine) Result {
	v, ok := table.Get(m.t.volumes, c.Name)
	switch users := m.View().VolumeUsers(c.Name); {
	case !ok:
		return Result{OK: true}
	case len(users) > 0:
		return refused("volume %s is used by pod %s: remove that first", v.Name, users[0].Name)
	case v.Node != c.Node:
		return refused("volume %s is at %s, not at %s", v.Name, v.Node, c.Node)
	}
	m.abortColdMoves("", v.Name)
	m.dropStandbyCopies(v.Name)
	m.dropVolume(v)
	return Result{OK: true}
}

// checkVolumes returns why a new pod can't use its volumes on that node, or "".
func (m *Machine) checkVolumes(pod string, needs Needs, node string) (reason string) {
	for _, name := range needs.Volumes {
		if reason := checkName("name of a volume of pod "+pod, name); reason != "" {
			return reason
		}
		v, ok := table.Get(m.t.volumes, name)
		if !ok {
			continue
		}
		if user, used := m.View().PodByUID(v.Pod); used && m.t.level < LevelWorkloads {
			return "volume " + name + " is used by pod " + user.Name + ": one pod at a time can"
		}
		if v.Node != node {
			return "volume " + name + " is at " + v.Node + ", not at " + node + ": run the pod there"
		}
	}
	return ""
}

// placeVolumes records that the volumes which a pod holds are on the pod's node.
func (m *Machine) placeVolumes(pod Pod) {
	m.abortColdMoves(pod.UID, pod.HeldVolumes()...)
	for _, name := range pod.HeldVolumes() {
		m.putVolume(Volume{Name: name, Node: pod.Node, Pod: pod.UID})
	}
}

// claimVolumes gives a new pod its volumes. It takes one from another pod only if it is the better holder.
func (m *Machine) claimVolumes(pod Pod) {
	m.abortColdMoves(pod.UID, pod.Needs.Volumes...)
	for _, name := range pod.Needs.Volumes {
		m.putVolume(Volume{Name: name, Node: pod.Node, Pod: cmp.Or(table.At(m.t.volumes, name).Pod, pod.UID)})
	}
	m.settleVolumes(pod.Needs.Volumes...)
}

// freeVolumes marks a pod's volumes as unused. They stay on their node.
func (m *Machine) freeVolumes(pod Pod) {
	for _, name := range pod.Needs.Volumes {
		if v, ok := table.Get(m.t.volumes, name); ok && v.Pod == pod.UID {
			v.Pod = ""
			m.putVolume(v)
		}
	}
}

// Volumes returns all named volumes, sorted by name.
func (v View) Volumes() []Volume { return table.Values(v.t.volumes) }

// Volume returns the volume of that name.
func (v View) Volume(name string) (Volume, bool) {
	return table.Get(v.t.volumes, name)
}

// VolumesAt returns the volumes of a node, sorted by name.
func (v View) VolumesAt(node string) []Volume {
	volumes := []Volume{}
	for name := range v.t.volumesByNode.names(node) {
		volumes = append(volumes, table.At(v.t.volumes, name))
	}
	return volumes
}
