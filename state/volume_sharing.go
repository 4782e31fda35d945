package state

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/drover-mesh/drover/state/internal/table"
)

// From [LevelWorkloads] on, the pods of one node can share a volume. One of them holds it ([Volume.Pod]): the files are part of that
// pod's moves, checkpoints and standbys. The others borrow it ([Pod.Borrowed]). A borrower that is stopped or finished stays behind
// when the volume leaves.

// HeldVolumes returns the named volumes that go wherever the pod goes.
func (p Pod) HeldVolumes() []string {
	if len(p.Borrowed) == 0 {
		return p.Needs.Volumes
	}
	return slices.DeleteFunc(slices.Clone(p.Needs.Volumes), p.Borrows)
}

// Borrows reports whether another pod holds one of this pod's volumes.
func (p Pod) Borrows(volume string) bool { return slices.Contains(p.Borrowed, volume) }

// Overlaps reports whether two records are of the same pod, or hold the same volume. A node can't receive one while it removes the other.
func (p Pod) Overlaps(other Pod) bool {
	return p.UID == other.UID || slices.ContainsFunc(p.HeldVolumes(), func(name string) bool { return other.uses(name) && !other.Borrows(name) })
}

func (p Pod) uses(volume string) bool { return slices.Contains(p.Needs.Volumes, volume) }

// Finished reports whether a controller has recorded that the pod has succeeded or failed.
func (v View) Finished(p Pod) bool {
	o, _ := v.ObjectNamed(ObjectPod, p.Name)
	return o.UID == p.Object.UID && !o.Status.Finished.IsZero()
}

// Idle reports whether a pod is stopped or finished. A stopped pod has processes until its grace period ends.
func (v View) Idle(p Pod) bool { return p.Stopped || v.Finished(p) }

// Writes reports whether a pod has a writable mount of a volume.
func (v View) Writes(p Pod, volume string) bool { return p.uses(volume) && v.metaFor(p).writes(volume) }

// VolumeUsers returns all pods that claim a volume, sorted by name.
func (v View) VolumeUsers(volume string) (users []Pod) {
	for name := range v.t.podsByVolume.names(volume) {
		users = append(users, table.At(v.t.pods, name))
	}
	return users
}

// beside returns the other users of a volume that are on its node.
func (v View) beside(p Pod, volume string) []Pod {
	node := table.At(v.t.volumes, volume).Node
	return slices.DeleteFunc(v.VolumeUsers(volume), func(user Pod) bool { return user.UID == p.UID || user.Node != node })
}

// Sharers returns the pods that must move with p, because they run and share a volume with it, directly or through each other.
func (v View) Sharers(p Pod) []Pod {
	if v.Idle(p) {
		return nil
	}
	return v.connected(p, func(other Pod) bool { return other.Node == p.Node && !v.Idle(other) })
}

// connected returns the pods that volumes connect to p, among those that counts accepts.
func (v View) connected(p Pod, counts func(Pod) bool) []Pod {
	set := []Pod{p}
	for i := 0; i < len(set); i++ {
		for _, volume := range set[i].Needs.Volumes {
			for _, user := range v.VolumeUsers(volume) {
				if !slices.ContainsFunc(set, func(known Pod) bool { return known.UID == user.UID }) && counts(user) {
					set = append(set, user)
				}
			}
		}
	}
	return set[1:]
}

// checkSharing returns why a pod can't start to use its volumes beside their other users, or "".
func (v View) checkSharing(pod Pod) (reason string) {
	for _, name := range pod.Needs.Volumes {
		for _, user := range v.beside(pod, name) {
			if why := v.conflict(pod, user, name); why != "" {
				return "volume " + name + " is used by pod " + user.Name + why
			}
		}
	}
	if len(v.Sharers(pod)) >= MaxGroup {
		return fmt.Sprintf("at most %d running pods can share volumes, because they move as one group", MaxGroup)
	}
	if pod.Standby != nil {
		return v.CheckStandby(pod)
	}
	return ""
}

// conflict says what keeps a pod from joining one user of a volume, or returns "".
func (v View) conflict(pod, user Pod, volume string) string {
	switch shareable, writes := v.Shareable(v.metaFor(pod).Namespace, volume), v.Writes(pod, volume); {
	case v.Finished(user) && user.Standby == nil:
	case user.Deleting && (!shareable || user.Next != nil || writes && v.Writes(user, volume)): // it may be this pod's predecessor
		return ", which is being removed"
	case !shareable:
		return " (to share it, apply a PersistentVolumeClaim with the access mode ReadWriteOnce)"
	case user.Migration != "":
		return ", which is moving"
	case user.Standby != nil && (pod.Standby != nil || writes):
		return ", which has a standby: other pods must mount it readOnly, and can have no standby"
	}
	return ""
}

// checkRestart is checkSharing for a stopped pod, which is given as it will be.
func (v View) checkRestart(pod Pod) (reason string) {
	return cmp.Or(v.checkBesideVolumes(pod), v.checkCopies(pod.Node, "", pod.Needs.Volumes), v.checkSharing(pod))
}

// outdateStandbyCopies is for a pod that is about to write its volumes without a standby.
func (m *Machine) outdateStandbyCopies(pod Pod, restored bool) {
	for _, name := range pod.Needs.Volumes {
		if pod.Standby == nil && (m.t.level < LevelWorkloads || restored || m.View().Writes(pod, name)) {
			m.dropStandbyCopies(name)
		}
	}
}

// CheckStandby returns why the other users of a pod's volumes rule out a standby, or "". A standby freezes only its own pod, and a
// failover fences only that.
func (v View) CheckStandby(pod Pod) (reason string) {
	if pod.Sleep != nil {
		return fmt.Sprintf("pod %s is asleep, and a standby is taken from the running pod: run drover pod wake %[1]s", pod.Name)
	}
	for _, name := range pod.Needs.Volumes {
		for _, user := range v.beside(pod, name) {
			switch {
			case user.Standby != nil:
				return fmt.Sprintf("pod %s has a standby of volume %s already", user.Name, name)
			case !v.Idle(user) && v.Writes(user, name):
				return fmt.Sprintf("pod %s can write volume %s too, which a standby would miss: stop it, or mount the volume readOnly there", user.Name, name)
			}
		}
	}
	return v.checkBesideVolumes(pod)
}

// checkBesideVolumes returns "" unless a pod has stayed behind.
func (v View) checkBesideVolumes(pod Pod) (reason string) {
	for _, name := range pod.Borrowed {
		if volume, ok := v.Volume(name); !ok {
			return "volume " + name + " was lost with its node"
		} else if volume.Node != pod.Node {
			return fmt.Sprintf("volume %s is now at %s: first run drover migrate %s --restart --to %s", name, volume.Node, pod.Name, volume.Node)
		}
	}
	return ""
}

// checkSoleUser returns why a checkpoint must not replace a pod's volumes, or "".
func (v View) checkSoleUser(pod Pod) (reason string) {
	for _, name := range pod.Needs.Volumes {
		for _, user := range v.beside(pod, name) {
			if user.Standby != nil {
				return fmt.Sprintf("a checkpoint would replace volume %s, of which pod %s has a standby: remove that pod first", name, user.Name)
			} else if !v.Idle(user) {
				return fmt.Sprintf("a checkpoint would replace volume %s, which pod %s uses too: stop that pod first", name, user.Name)
			}
		}
	}
	return v.checkBesideVolumes(pod)
}

// Shareable reports whether the claim of a volume allows several pods. A volume that nobody has declared does not.
func (v View) Shareable(namespace, volume string) bool {
	var claim struct {
		Spec struct{ AccessModes []string }
	}
	o, ok := v.ObjectNamed(ObjectClaim, volume)
	return ok && o.Namespace == namespace && json.Unmarshal(o.Manifest, &claim) == nil && !slices.Contains(claim.Spec.AccessModes, "ReadWriteOncePod")
}

// unwritten reports whether a volume is on that node, and no pod is left that may change it.
func (v View) unwritten(name, node string) bool {
	volume, ok := v.Volume(name)
	if !ok || volume.Node != node || v.t.level < LevelWorkloads {
		return ok && volume.Node == node && volume.Pod == ""
	}
	return !slices.ContainsFunc(v.beside(Pod{}, name), func(p Pod) bool { return p.Standby != nil || v.Writes(p, name) && !v.Idle(p) })
}

// settleVolumes chooses the holders of volumes whose users or nodes have changed. A move keeps the holder that it began with.
func (m *Machine) settleVolumes(names ...string) {
	if m.t.level < LevelWorkloads {
		return
	}
	for _, name := range names {
		v := m.View()
		volume, ok := v.Volume(name)
		if !ok {
			continue
		}
		if !slices.ContainsFunc(v.beside(Pod{}, name), func(p Pod) bool { return p.Migration != "" }) {
			volume.Pod = v.bestHolder(volume)
			m.putVolume(volume)
		}
		for _, user := range v.VolumeUsers(name) {
			m.settleUser(user, volume)
		}
	}
}

func (v View) bestHolder(volume Volume) (uid string) {
	users := v.beside(Pod{}, volume.Name)
	if len(users) == 0 {
		return ""
	}
	writing := func(p Pod) bool { return !v.Idle(p) && v.Writes(p, volume.Name) } // the last to stop keeps it, for its cold move
	return slices.MinFunc(users, func(a, b Pod) int {
		return cmp.Or(trueFirst(a.Standby != nil, b.Standby != nil), trueFirst(v.Idle(b), v.Idle(a)), trueFirst(v.Finished(b), v.Finished(a)),
			trueFirst(writing(a), writing(b)), trueFirst(a.UID == volume.Pod, b.UID == volume.Pod))
	}).UID
}

// settleUser records whether a pod borrows a volume. If a failover has taken that from under it, its workload has to replace it.
func (m *Machine) settleUser(pod Pod, volume Volume) {
	var borrowed []string
	for _, name := range pod.Needs.Volumes {
		if name == volume.Name && pod.UID != volume.Pod || name != volume.Name && pod.Borrows(name) {
			borrowed = append(borrowed, name)
		}
	}
	if !slices.Equal(borrowed, pod.Borrowed) {
		m.abortColdMoves(pod.UID)
		pod.Borrowed = borrowed
	}
	if pod.Node != volume.Node && pod.Migration == "" && !pod.Deleting && !m.View().Idle(pod) {
		if o, _ := m.View().ObjectNamed(ObjectPod, pod.Name); o.Owner.Kind != "" {
			pod.Deleting = true
		} else {
			pod.Stopped, pod.StopReason = true, clip("its volume "+volume.Name+" has failed over to "+volume.Node, maxReason)
		}
	}
	m.putPod(pod)
}
