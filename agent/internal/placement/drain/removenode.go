package drain

import (
	"context"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/placement/removal"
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
	ready := dr.Readiness()
	lost, refusal := removal.Check(what, v, ready, staysBehind, name, o)
	if refusal != nil {
		return api.Removal{}, refusal
	}
	c := state.ForgetNode{Name: name, DeletePods: o.DeletePods && len(lost.Pods)+len(lost.Volumes) > 0, UseStandbys: o.UseStandbys, At: time.Now()}
	c.EndMoves = o.DeletePods && removal.EndsMoves(v, ready, name)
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
