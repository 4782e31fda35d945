package drain

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/internal/ownership"
	"github.com/drover-mesh/drover/state"
)

// RemoveNode implements [api.Nodes].
func (dr *Drainer) RemoveNode(ctx context.Context, name string, o api.RemoveNodeOptions) (api.Removal, error) {
	what := "removing node " + name
	v, err := dr.Reader.View(ctx, what)
	if err != nil {
		return api.Removal{}, err
	}
	if e, enrolled := v.Enrolment(name); !enrolled || e.Removed { // a node may have enrolled but never registered
		if _, err := dr.Reader.ViewWithNode(ctx, what, name); err != nil {
			return api.Removal{}, err
		}
	}
	lost := api.Removal{Node: name, Pods: []string{}, Volumes: []string{}}
	for _, p := range v.Pods() {
		if p.Node == name && !p.Needs.Daemon {
			lost.Pods = append(lost.Pods, p.Name)
		}
	}
	for _, x := range v.VolumesAt(name) {
		lost.Volumes = append(lost.Volumes, x.Name)
	}
	for _, c := range v.CopiesAt(name) {
		if c.Kept() && !c.Pending && c.Kind != state.CopyStandby { // a pending one was lost with its node
			lost.Volumes = append(lost.Volumes, c.Name)
		}
	}
	unreachable := dr.Readiness()(name)
	if e := cmp.Or(offerStandbys(what, unreachable, v, name, o), removalRefused(what, unreachable, lost, o), keepLastStandby(what, v, dr.Readiness(), name, o)); e != nil {
		return api.Removal{}, e
	}
	c := state.ForgetNode{Name: name, DeletePods: len(lost.Pods)+len(lost.Volumes) > 0, UseStandbys: o.UseStandbys, At: time.Now()}
	r, err := dr.Proposer.Propose(ctx, what, c)
	if err != nil {
		return api.Removal{}, err
	}
	if !r.OK {
		return api.Removal{}, api.Errorf(api.FailedPrecondition, what, "%s", r.Reason).WithCure(r.Cure)
	}
	after, _ := v.Try(c)
	lost.SavedPods, lost.Pods = split(lost.Pods, after.Pod)
	lost.SavedVolumes, lost.Volumes = split(lost.Volumes, after.Volume)
	return lost, nil
}

func split[T any](names []string, find func(string) (T, bool)) (found, missing []string) {
	for _, name := range names {
		if _, ok := find(name); ok {
			found = append(found, name)
		} else {
			missing = append(missing, name)
		}
	}
	return found, missing
}

// offerStandbys refuses to remove a lost node whose data has standbys, until the user has said what to do with them.
func offerStandbys(what, unreachable string, v state.View, node string, o api.RemoveNodeOptions) *api.Error {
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
	then := "--use-standbys continues from the standbys, and deletes the node's other pods and volumes.\nWithout --use-standbys it saves only the standbys' volumes"
	if !keeps {
		then = "--force deletes its pods and volumes, and the standbys too. To use those, the mesh needs feature level 8"
	}
	return api.Errorf(api.FailedPrecondition, what, "%s, and it has pods or volumes; %s", unreachable, strings.Join(all, ", ")).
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

// removalRefused returns why a node can't be removed yet, or nil. has lists its pods and volumes. unreachable says why the node
// does not respond, and is "" if it is alive. A node with running pods is never removed: they would keep running, unknown to
// the mesh.
func removalRefused(what, unreachable string, has api.Removal, o api.RemoveNodeOptions) *api.Error {
	alive := unreachable == ""
	all := slices.Clone(has.Pods)
	for _, volume := range has.Volumes {
		all = append(all, "volume "+volume)
	}
	list := strings.Join(all, ", ")
	deleteHint := fmt.Sprintf("drover node rm %s --delete-pods deletes %s", has.Node, list)
	switch {
	case alive && len(has.Pods) > 0:
		return api.Errorf(api.FailedPrecondition, what, "it runs %s", strings.Join(has.Pods, ", ")).
			WithCure("move them away first: drover node drain " + has.Node)
	case len(all) > 0 && !o.DeletePods && alive:
		return api.Errorf(api.FailedPrecondition, what, "it has %s, which no other node has", list).
			WithCure("remove the volumes that you don't need, or run and move the pods that use them; " + deleteHint)
	case len(all) > 0 && !o.DeletePods:
		return api.Errorf(api.FailedPrecondition, what, "%s, and it has the only copy of %s", unreachable, list).
			WithCure("if the host or its agent can be restarted, do that, and drain it.\nOtherwise switch it off; then " + deleteHint + ". Their data is lost")
	case alive && !o.Force:
		return api.Errorf(api.FailedPrecondition, what, "its agent is alive").
			WithCure("stop it there first: systemctl disable --now drover-agent; or remove it anyway with --force")
	}
	return nil
}
