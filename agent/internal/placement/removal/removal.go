// Package removal decides whether a node may be removed from the mesh, and says what would go with it.
package removal

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/state"
)

// holdings are what only a node has.
type holdings struct {
	api.Removal
	others []string // its finished pods and its copies, each with its kind
}

func (h holdings) String() string {
	all := slices.Clone(h.Pods)
	for _, volume := range h.Volumes {
		all = append(all, "volume "+volume)
	}
	return strings.Join(append(all, h.others...), ", ")
}

// EndsMoves reports whether a node's removal has to end moves that it takes part in. A node that is alive ends them itself.
func EndsMoves(v state.View, ready cluster.Readiness, node string) bool {
	involved := func(g state.Migration) bool { return g.Source == node || g.Target == node }
	return ready(node) != "" && v.FeatureLevel() >= state.LevelHandover && slices.ContainsFunc(v.OpenMigrations(), involved)
}

// endMoves returns the view without the moves of a lost node, and the pods that this sends back to their sources.
func endMoves(v state.View, node string) (after state.View, returned []string) {
	after = v.WithMovesEnded(state.ForgetNode{Name: node, EndMoves: true, At: time.Now()})
	for _, g := range v.OpenMigrations() {
		if p, _ := after.Pod(g.Pod); g.Target == node && p.Node == g.Source {
			returned = append(returned, g.Pod)
		}
	}
	return after, returned
}

// Check returns the pods, volumes and copies of a node, and why it can't be removed yet. stays reports whether a drain leaves a pod there.
func Check(what string, v state.View, ready cluster.Readiness, stays func(state.View, state.Pod) bool, node string, o api.RemoveNodeOptions) (api.Removal, *api.Error) {
	lost := api.Removal{Node: node}
	if EndsMoves(v, ready, node) {
		v, lost.ReturnedPods = endMoves(v, node)
	}
	for _, x := range v.VolumesAt(node) {
		lost.Volumes = append(lost.Volumes, x.Name)
	}
	has := holdings{Removal: lost}
	for _, p := range v.PodsAt(node) {
		switch {
		case p.Node != node || p.Needs.Daemon:
			continue
		case stays(v, p):
			has.others = append(has.others, "finished pod "+p.Name)
		default:
			has.Pods = append(has.Pods, p.Name)
		}
		lost.Pods = append(lost.Pods, p.Name)
	}
	for _, c := range v.CopiesAt(node) {
		if !c.Kept() || c.Kind == state.CopyStandby {
			continue
		}
		// A pending copy alone needs no flag: the host never returned, and its pods continue elsewhere.
		if lost.Volumes = append(lost.Volumes, c.Name); !c.Pending || has.String() != "" {
			has.others = append(has.others, "copy "+c.Name)
		}
	}
	down := ready(node)
	return lost, cmp.Or(offerStandbys(what, down, v, has, o), removalRefused(what, down, has, o), keepLastStandby(what, v, ready, node, o))
}

// offerStandbys refuses to remove a lost node whose data has standbys, until the user has said what to do with them.
func offerStandbys(what, unreachable string, v state.View, has holdings, o api.RemoveNodeOptions) *api.Error {
	node := has.Node
	var all []string
	add := func(of string, s *state.Standby) {
		all = append(all, fmt.Sprintf("%s has a standby of %s from %s", s.Node, of, s.Taken.Format(time.DateTime+" MST")))
	}
	for _, p := range v.PodsAt(node) {
		if ownership.HasStandby(p) {
			add("pod "+p.Name, p.Standby)
		}
	}
	for _, volume := range v.VolumesAt(node) {
		if c, ok := v.StandbyCopy(volume.Name); ok {
			add("volume "+volume.Name, c.Standby)
		}
	}
	keeps := v.FeatureLevel() >= state.LevelCopies
	if unreachable == "" || len(all) == 0 || o.DeletePods && (keeps || o.Force) {
		return nil
	}
	then := "--use-standbys continues from the standbys, and deletes the rest.\nWithout --use-standbys it saves only the standbys' volumes"
	if !keeps {
		then = "--force deletes its pods and volumes, and the standbys too. To use those, the mesh needs feature level 8"
	}
	return api.Errorf(api.FailedPrecondition, what, "%s, and it has %s; %s", unreachable, has, strings.Join(all, ", ")).
		WithCure("if the host or its agent can be restarted, do that, and drain it.\nOtherwise switch it off; then drover node rm " + node + " --delete-pods " + then)
}

// keepLastStandby refuses to remove a node with a standby whose original is on a node that is down.
func keepLastStandby(what string, v state.View, ready cluster.Readiness, node string, o api.RemoveNodeOptions) (refusal *api.Error) {
	check := func(of, owner string, s *state.Standby) {
		if !o.DeletePods && s != nil && s.Node == node && owner != node && ready(owner) != "" {
			refusal = api.Errorf(api.FailedPrecondition, what, "its standby of %s may be the last copy, because %s is down", of, owner).
				WithCure("bring " + owner + " back or remove it first; or give up the standby with --delete-pods")
		}
	}
	for _, p := range v.Pods() {
		check("pod "+p.Name, p.Node, p.Standby)
	}
	for _, volume := range v.Volumes() {
		c, _ := v.StandbyCopy(volume.Name)
		check("volume "+volume.Name, volume.Node, c.Standby)
	}
	return refusal
}

// removalRefused returns why a node can't be removed yet, or nil. unreachable says why the node
// does not respond, and is "" if it is alive. A node with running pods is never removed: they would keep running, unknown to
// the mesh.
func removalRefused(what, unreachable string, has holdings, o api.RemoveNodeOptions) *api.Error {
	alive := unreachable == ""
	list := has.String()
	deleteHint := fmt.Sprintf("drover node rm %s --delete-pods deletes %s", has.Node, list)
	switch {
	case alive && len(has.Pods) > 0:
		return api.Errorf(api.FailedPrecondition, what, "it runs %s", strings.Join(has.Pods, ", ")).
			WithCure("move them away first: drover node drain " + has.Node)
	case list != "" && !o.DeletePods && alive:
		return api.Errorf(api.FailedPrecondition, what, "it has %s, which no other node has", list).
			WithCure("remove what you don't need. A drain moves volumes, and drover volume recover makes one of a copy; " + deleteHint)
	case list != "" && !o.DeletePods:
		return api.Errorf(api.FailedPrecondition, what, "%s, and it has the only copy of %s", unreachable, list).
			WithCure("if the host or its agent can be restarted, do that, and drain it.\nOtherwise switch it off; then " + deleteHint + ". Their data is lost")
	case len(has.ReturnedPods) > 0 && !o.DeletePods:
		return api.Errorf(api.FailedPrecondition, what, "%s, and it may have taken over %s in a move", unreachable, strings.Join(has.ReturnedPods, ", ")).
			WithCure("if the host or its agent can be restarted, do that: the move then ends by itself.\nOtherwise switch it off; then drover node rm " +
				has.Node + " --delete-pods lets the source continue. What the pod did on " + has.Node + " is lost")
	case alive && !o.Force:
		return api.Errorf(api.FailedPrecondition, what, "its agent is alive").
			WithCure("stop it there first: systemctl disable --now drover-agent; or remove it anyway with --force")
	}
	return nil
}
