package authz

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/drover-mesh/drover/state"
)

func ownsUID(v state.View, node, uid string) error {
	if p, ok := v.PodByUID(uid); !ok || p.Node != node {
		return fmt.Errorf("%s has no pod with the UID %.64q", node, uid)
	}
	return nil
}

func mayDeletePod(v state.View, node string, c state.DeletePod) error {
	if _, ok := v.PodByUID(c.UID); !ok { // a repeat
		return nil
	}
	return ownsUID(v, node, c.UID)
}

func mayCreatePod(v state.View, node string, c state.CreatePod) error {
	if c.Checkpoint != "" { // its manifest would be the node's word, and could name any Secret
		return errors.New("only a server can restore a pod that was removed: restore it there, and then move it")
	}
	digest, err := creationDigest(c)
	if err != nil {
		return err
	}
	// An existing UID is no excuse: the node could delete that pod before c is applied. The leader knows a repeat by its ID.
	if permit, _ := v.Permit(node, state.PermitCreate, c.Name, time.Now()); permit.Manifest != digest {
		return fmt.Errorf("no server has asked %s to run pod %.64q with this manifest", node, c.Name)
	}
	return nil
}

func mayRestorePod(v state.View, node string, c state.RestorePod) error {
	p, _ := v.PodByUID(c.UID)
	permit, ok := v.Permit(node, state.PermitRestore, p.Name, time.Now())
	repeat := v.Owns(node, c.UID, c.Epoch+1)
	if repeat || ok && permit.UID == c.UID && permit.Epoch == c.Epoch && permit.Checkpoint == c.Checkpoint {
		return speaksFor(node, c.To)
	}
	return fmt.Errorf("no server has asked %s to restore checkpoint %.64q of this pod", node, c.Checkpoint)
}

func mayReserve(v state.View, node string, c state.Reserve) error {
	if err := speaksFor(node, c.Source); err != nil {
		return err
	}
	if g, _ := v.Migration(c.Migration); g.Phase.Open() && g.Pod == c.Pod && g.Target == c.Target && g.Epoch == c.Epoch+1 { // a repeat
		return nil
	}
	p, _ := v.Pod(c.Pod)
	if p.Kubernetes != nil && p.Node == node { // its cluster authorizes the move, and only Kubernetes nodes can be its target
		return nil
	}
	target, _ := v.Node(c.Target)
	permits := func(to string) bool {
		return v.MayMove(p, to, time.Now()) && (to == c.Target || schedulable(v, p, to, c.Target))
	}
	if p.Node != node || p.Epoch != c.Epoch || !slices.ContainsFunc([]string{c.Target, target.Site, ""}, permits) {
		return fmt.Errorf("no server has asked %s to move pod %.64q to %.64q", node, c.Pod, c.Target)
	}
	return nil
}

// schedulable reports whether the scheduler could choose target for a pod that is sent to a node, a site, or "" for anywhere.
func schedulable(v state.View, p state.Pod, to, target string) bool {
	n, known := v.Node(target)
	if _, isNode := v.Node(to); !known || to != "" && to != target && (isNode || to != n.Site) {
		return false
	}
	return state.Schedule(v, state.Request{Pod: &p, To: target}).Node == target
}

// mayAbort admits every Abort that changes nothing. A restarted agent learns the fate of a move from the records in the answer, and
// would take a refusal without them to mean that its pod is gone.
func mayAbort(v state.View, node string, c state.Abort) error {
	if c.Node != "" && c.Node != node {
		return speaksFor(node, c.Node)
	}
	g, known := v.Migration(c.Migration)
	p, exists := v.PodByUID(c.UID)
	if g.Phase.Open() && g.Source != node && g.Target != node || !known && exists && p.Node != node && p.Epoch+1 == c.Epoch {
		return fmt.Errorf("%s has no part in migration %.64q", node, c.Migration)
	}
	return nil
}

// mayEndColdMove lets only the source commit, because only it knows that the pod has no processes.
func mayEndColdMove(v state.View, node string, c state.EndColdMove) error {
	if g, _ := v.ColdMove(c.ID); g.Source != node && (c.Commit || g.Target != node) {
		return fmt.Errorf("%s does not decide move %.64q", node, c.ID)
	}
	return nil
}

func mayRecordWarnings(v state.View, node string, c state.RecordWarnings) error {
	if g, _ := v.Migration(c.Migration); g.Source != node {
		return fmt.Errorf("%s is not the source of migration %.64q", node, c.Migration)
	}
	return nil
}

// mayKeepStandby also checks the standby's node, because the owner can send the pod there with StartOver.
func mayKeepStandby(v state.View, node string, c state.KeepStandby) error {
	p, _ := v.PodByUID(c.UID)
	if p.Node != node || p.Standby == nil {
		return fmt.Errorf("%s has no pod with the UID %.64q that needs a standby", node, c.UID)
	}
	to := p.Standby.To
	_, isNode := v.Node(to)
	if to == node || !isNode && !slices.ContainsFunc(v.NodesAt(to), func(n state.Node) bool { return n.Name != node }) {
		to = "" // the pod has moved to where its standby was meant to be
	}
	if c.Node != p.Standby.Node && !schedulable(v, p, to, c.Node) {
		return fmt.Errorf("the standby of pod %s can't be on %.64q", p.Name, c.Node)
	}
	if why := NoStandbyAt(v, p)[c.Node]; why != "" {
		return fmt.Errorf("the standby of pod %s can't be on %s: %s", p.Name, c.Node, why)
	}
	return speaksFor(node, c.Owner)
}

// NoStandbyAt returns the nodes that must not get the standby of a pod that has one, with the reason. A standby is restored as root
// whenever its sender says so. A plain node therefore sends one to a server only if a user chose that, or no plain node fits.
func NoStandbyAt(v state.View, p state.Pod) map[string]string {
	owner := map[string]string{p.Node: "the pod runs there"}
	if unconfined(v, p.Node) {
		return owner
	}
	excluded := maps.Clone(owner)
	for _, n := range v.Nodes() {
		if unconfined(v, n.Name) && n.Name != p.Standby.To && n.Site != p.Standby.To && n.Name != p.Standby.Node {
			excluded[n.Name] = "in a strict mesh, a server keeps a plain node's standby only if you name it with --to"
		}
	}
	if state.Schedule(v, state.Request{Pod: &p, Exclude: excluded}).Node == "" {
		return owner
	}
	return excluded
}
