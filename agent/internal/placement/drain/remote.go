package drain

import (
	"context"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
)

// askTimeout is how long a node that a server drains may take to name its connections.
const askTimeout = 30 * time.Second

// moveOffOther is moveAway for a pod of another node.
func (dr *Drainer) moveOffOther(ctx context.Context, p state.Pod, target string, progress api.Progress) (api.Report, bool, error) {
	report, _, err := dr.moveBack(ctx, p, target, progress)
	return report, err != nil && ctx.Err() == nil && targetFailed(dr.Quorum.View(), p, target, dr.Measurer.ForArrivals(dr.Readiness()), err), err
}

// targetFailed reports whether another target might succeed, from the error that a pod's node has returned.
func targetFailed(v state.View, p state.Pod, target string, ready func(string) string, err error) bool {
	e := api.AsError(err)
	byTarget := len(e.Refusals) > 0 && !slices.ContainsFunc(e.Refusals, func(r api.Refusal) bool { return r.Node != target })
	_, unfit := chooseIn(v, p, state.Request{To: target, Ready: ready})
	return byTarget || unfit != nil || e.Code == api.Unavailable
}

// connections returns functions that list what still needs a node after its pods have left. Another node reports both in a dry run.
func (dr *Drainer) connections(node string) (closing func(context.Context) ([]api.ClosingPod, error), anchored func() ([]api.AnchoredPod, error)) {
	if node == dr.Node.Name {
		return dr.closing, dr.Flows.Anchored
	}
	var last api.DrainReport
	closing = func(ctx context.Context) (_ []api.ClosingPod, err error) {
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()
		// With the node itself as the target, no pod is checked.
		last, err = api.NewPeerClient(dr.Peers, dr.Node.Name, node).DrainNode(ctx, node, api.DrainOptions{DryRun: true, To: node}, silent{})
		if last.Node != "" && last.Stopped == "" {
			err = nil // it only says that pods have stayed
		}
		return last.Closing, err
	}
	return closing, func() ([]api.AnchoredPod, error) { return last.Anchored, nil }
}

// silent discards the progress of a drain.
type silent struct{}

func (silent) Planned([]string)        {}
func (silent) Started(api.Move)        {}
func (silent) Event(string, api.Event) {}
func (silent) Ended(api.DrainedPod)    {}
