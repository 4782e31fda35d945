package state

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/drover-mesh/drover/state/internal/table"
)

// maxColdMoves limits the records of cold moves in a mesh.
const maxColdMoves = 4096

// A ColdMove takes a pod without processes, or a volume without a pod, to another node. It locks neither: starting the pod or using
// the volume aborts the move. The record stays until [ColdMove.Spare] has removed its copy, so nodes need no journal. It must not
// be modified.
type ColdMove struct {
	ID     string `json:"id"`
	Source string `json:"source"`
	Target string `json:"target"`
	// Pod, UID, Epoch and Containers describe the pod on the source. They are empty if only a volume moves.
	Pod        string   `json:"pod,omitempty"`
	UID        string   `json:"uid,omitempty"`
	Epoch      uint64   `json:"epoch,omitempty"`
	Containers []string `json:"containers,omitempty"`
	// Volumes are those that the pod holds, or the one that moves.
	Volumes []string `json:"volumes,omitempty"`
	// Phase is Reserved, Done or Aborted.
	Phase MigrationPhase `json:"phase"`
}

// Spare returns the node whose copy does not count. Neither the pod nor the volumes can get there in any other way.
func (g ColdMove) Spare() string {
	if g.Phase == Done {
		return g.Source
	}
	return g.Target
}

// String names what moves.
func (g ColdMove) String() string {
	if g.UID == "" && len(g.Volumes) > 0 {
		return "volume " + g.Volumes[0]
	}
	return "pod " + g.Pod
}

func (g ColdMove) carries(uid string, volumes []string) bool {
	return uid != "" && uid == g.UID || slices.ContainsFunc(volumes, func(name string) bool { return slices.Contains(g.Volumes, name) })
}

// ColdMoves returns the cold moves that are open or have left a spare copy, sorted by ID.
func (v View) ColdMoves() []ColdMove { return table.Values(v.t.coldMoves) }

// ColdMove returns the cold move with that ID.
func (v View) ColdMove(id string) (ColdMove, bool) { return table.Get(v.t.coldMoves, id) }

// BeginColdMove opens a cold move of the pod with UID at Epoch, or else of Volume. Only the source knows whether the pod has
// processes. It is idempotent.
type BeginColdMove struct {
	ID     string `json:"id"`
	Source string `json:"source"`
	Target string `json:"target"`
	UID    string `json:"uid,omitempty"`
	Epoch  uint64 `json:"epoch,omitempty"`
	Volume string `json:"volume,omitempty"`
}

// Kind implements [Command].
func (BeginColdMove) Kind() Kind { return KindBeginColdMove }

func (BeginColdMove) requires() (FeatureLevel, string) {
	return LevelPlacement, "moving a stopped pod or a volume"
}

func (c BeginColdMove) apply(m *Machine) Result {
	if table.Has(m.t.coldMoves, c.ID) {
		return Result{OK: true}
	}
	g := ColdMove{ID: c.ID, Source: c.Source, Target: c.Target, UID: c.UID, Volumes: []string{c.Volume}, Phase: Reserved}
	if pod, ok := m.View().PodByUID(c.UID); ok {
		g.Pod, g.Epoch, g.Volumes = pod.Name, c.Epoch, pod.HeldVolumes()
		for _, container := range pod.Containers {
			g.Containers = append(g.Containers, container.Name)
		}
	}
	for _, other := range table.All(m.t.coldMoves) {
		if other.Phase == Reserved && other.carries(g.UID, g.Volumes) {
			return refused("%s is already moving to %s", other, other.Target).withHint("try again when that has ended")
		}
	}
	if reason := cmp.Or(checkName("ID of the move", c.ID), m.View().checkColdMove(g)); reason != "" {
		return refused("%s", reason)
	}
	if table.Len(m.t.coldMoves) >= maxColdMoves {
		return refused("%d moves of stopped pods and volumes are unfinished", maxColdMoves).withHint("start or remove the nodes that are down")
	}
	table.Put(&m.t.coldMoves, g.ID, g)
	return Result{OK: true}
}

// checkColdMove returns why a move can't begin or be committed, or "".
func (v View) checkColdMove(g ColdMove) (reason string) {
	table.Remove(&v.t.coldMoves, g.ID) // its own copy does not close the target
	if g.Source == g.Target {
		return fmt.Sprintf("%s is at %s already", g, g.Target)
	}
	if g.UID == "" {
		switch volume, ok := v.Volume(g.Volumes[0]); {
		case !ok || volume.Node != g.Source:
			return fmt.Sprintf("there is no %s at %s", g, g.Source)
		case volume.Pod != "":
			return fmt.Sprintf("%s is used by a pod, and moves with it", g)
		}
		return v.Closed(g.Target, "", Needs{Volumes: g.Volumes})
	}
	pod, ok := v.PodByUID(g.UID)
	switch {
	case !ok || pod.Deleting:
		return "the pod was removed"
	case pod.Node != g.Source || pod.Epoch != g.Epoch || pod.Migration != "":
		return fmt.Sprintf("%s has moved or restarted meanwhile", g)
	case pod.Kubernetes != nil:
		return fmt.Sprintf("%s belongs to a kubelet, and moves only while it runs", g)
	case pod.Needs.Pinned != "":
		return fmt.Sprintf("%s can't leave %s: %s", g, pod.Node, pod.Needs.Pinned)
	}
	if len(pod.Borrowed) > 0 && !v.Idle(pod) {
		return fmt.Sprintf("%s shares volume %s: stop it first", g, pod.Borrowed[0])
	}
	return cmp.Or(v.Closed(g.Target, pod.UID, pod.Needs), v.checkAntiAffinity(pod, g.Target), v.checkCompany(pod, g.Target, Group{}))
}

// EndColdMove commits or aborts a cold move: the first in the log wins. The source commits once the target has everything on disk.
// It is idempotent.
type EndColdMove struct {
	ID     string `json:"id"`
	Commit bool   `json:"commit,omitempty"`
}

// Kind implements [Command].
func (EndColdMove) Kind() Kind { return KindEndColdMove }

func (EndColdMove) requires() (FeatureLevel, string) { return BeginColdMove{}.requires() }

func (c EndColdMove) apply(m *Machine) Result {
	g, ok := table.Get(m.t.coldMoves, c.ID)
	switch {
	case ok && g.Phase != Reserved && c.Commit == (g.Phase == Done):
		return Result{OK: true}
	case !ok || g.Phase != Reserved:
		return refused("the move has already ended")
	}
	g.Phase = Aborted
	if c.Commit {
		if reason := m.View().checkColdMove(g); reason != "" {
			return refused("%s", reason)
		}
		m.commitColdMove(g)
		g.Phase = Done
	}
	table.Put(&m.t.coldMoves, g.ID, g)
	return Result{OK: true}
}

func (m *Machine) commitColdMove(g ColdMove) {
	pod, ok := m.View().PodByUID(g.UID)
	if !ok {
		m.putVolume(Volume{Name: g.Volumes[0], Node: g.Target})
		m.settleVolumes(g.Volumes...)
		return
	}
	pod.Node, pod.Epoch = g.Target, pod.Epoch+1
	pod.DrainedFrom = drainedFrom(pod, Migration{Source: g.Source, Target: g.Target, Drain: table.At(m.t.nodes, g.Source).Cordoned})
	if pod.Standby != nil && pod.Standby.Node == g.Target {
		pod.Standby = pod.Standby.settings()
	}
	m.putPod(pod)
	m.placeVolumes(pod)
	m.settleVolumes(pod.Needs.Volumes...)
}

// ForgetColdMove removes the record of an ended move. Node proposes it after removing the spare copy. It is idempotent.
type ForgetColdMove struct {
	ID   string `json:"id"`
	Node string `json:"node"`
}

// Kind implements [Command].
func (ForgetColdMove) Kind() Kind { return KindForgetColdMove }

func (ForgetColdMove) requires() (FeatureLevel, string) { return BeginColdMove{}.requires() }

func (c ForgetColdMove) apply(m *Machine) Result {
	if g, ok := table.Get(m.t.coldMoves, c.ID); ok && (g.Phase == Reserved || g.Spare() != c.Node) {
		return refused("%s has no spare copy of %s to remove", c.Node, g)
	}
	table.Remove(&m.t.coldMoves, c.ID)
	return Result{OK: true}
}

// abortColdMoves aborts the open moves of a pod or of volumes whose files are about to change.
func (m *Machine) abortColdMoves(uid string, volumes ...string) {
	for id, g := range table.All(m.t.coldMoves) {
		if g.Phase == Reserved && g.carries(uid, volumes) {
			g.Phase = Aborted
			table.Put(&m.t.coldMoves, id, g)
		}
	}
}

// forgetSpareCopies removes the records that wait for a removed node.
func (m *Machine) forgetSpareCopies(node string) {
	for id, g := range table.All(m.t.coldMoves) {
		if g.Spare() == node {
			table.Remove(&m.t.coldMoves, id)
		}
	}
}

// checkSpareCopies keeps a pod and its volumes from a node that may yet remove files of the same names.
func (v View) checkSpareCopies(node, uid string, volumes []string) (reason string) {
	if pod, _ := v.PodByUID(uid); len(pod.Borrowed) > 0 { // it may follow a volume that is still on its way
		volumes = pod.HeldVolumes()
	}
	for _, g := range table.All(v.t.coldMoves) {
		if g.Spare() == node && g.carries(uid, volumes) {
			return fmt.Sprintf("node %s has not finished an earlier move of %s: try again later", node, g)
		}
	}
	return v.checkCopies(node, uid, volumes)
}
