package teardown

import (
	"slices"

	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/state"
)

func (t *Teardown) removeFiles(p state.Pod, left bool) error {
	defer t.volumes.Lock(p.HeldVolumes()...)()
	p.Borrowed = slices.Concat(p.Borrowed, t.returned(p))
	if left && p.Kubernetes == nil { // the files of a kubelet's pod are not ours to keep
		if err := t.Replicas.Demote(p); err != nil {
			return err
		}
		if p.Manifest != nil { // else the mesh has forgotten the pod
			t.Cache.Add(t.Driver, p)
		}
	} else if err := t.Cache.Remove(p.UID); err != nil {
		return err
	}
	if err := t.Driver.RemoveDirs(p); err != nil || !left {
		return err
	}
	return t.removeVolumes(p.HeldVolumes())
}

// returned lists the volumes of an old record of a pod that have come back to this node without it, or are on their way.
func (t *Teardown) returned(p state.Pod) []string {
	v := t.State.View()
	return slices.DeleteFunc(slices.Clone(p.HeldVolumes()), func(name string) bool {
		volume, _ := v.Volume(name)
		arrives := slices.ContainsFunc(v.ColdMoves(), func(g state.ColdMove) bool { return g.Spare() == t.Node.Name && slices.Contains(g.Volumes, name) })
		return volume.Pod == p.UID || volume.Node != t.Node.Name && !arrives
	})
}

// RemoveVolumes removes this node's copies of volumes. It waits for the teardown of a pod that has left with them, which would
// otherwise delete what the caller puts in their place.
func (t *Teardown) RemoveVolumes(names []string) error {
	defer t.volumes.Lock(names...)()
	return t.removeVolumes(names)
}

func (t *Teardown) removeVolumes(names []string) error {
	for _, name := range names {
		if err := disk.RemoveVolume(t.Node.VolumeDir(name)); err != nil {
			return err
		}
	}
	return nil
}
