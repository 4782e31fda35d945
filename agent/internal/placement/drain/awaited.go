package drain

import (
	"slices"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
)

// unusedVolumes returns a placeholder pod for each of a node's volumes that no pod would take along. A volume is blocked if a
// pod is about to start with it: a cordon doesn't keep that pod out, and its start would abort the volume's move.
func unusedVolumes(v state.View, node string) (free []state.Pod, blocked []blockedPod) {
	unused := slices.DeleteFunc(v.VolumesAt(node), func(volume state.Volume) bool { return volume.Pod != "" })
	if len(unused) == 0 {
		return nil, nil
	}
	awaited := awaitedVolumes(v)
	for _, volume := range unused {
		name := api.VolumePrefix + volume.Name
		placeholder := state.Pod{Name: name, UID: name, Node: node}
		if user, ok := awaited[volume.Name]; ok {
			blocked = append(blocked, blockedPod{Pod: placeholder, why: "pod " + user + " is about to start with it", movable: movesCold(v)})
		} else if movesCold(v) {
			free = append(free, placeholder)
		}
	}
	return free, blocked
}

// awaitedVolumes maps the volumes of the applied pods that have no node yet to those pods.
func awaitedVolumes(v state.View) map[string]string {
	awaited := map[string]string{}
	for _, o := range v.Objects(state.ObjectPod) {
		for _, name := range v.AwaitedVolumes(o) {
			awaited[name] = o.QualifiedName()
		}
	}
	return awaited
}

// awaitsHolder reports whether a pod without processes borrows a volume that is still on its node. It can only follow that.
func awaitsHolder(v state.View, p state.Pod) bool {
	return v.Idle(p) && slices.ContainsFunc(p.Borrowed, func(name string) bool {
		volume, _ := v.Volume(name)
		return volume.Node == p.Node
	})
}
