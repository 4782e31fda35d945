package mover

import (
	"context"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
)

// DrillMoves moves a kubelet's pod for a drill, which has only the agent's API.
type DrillMoves struct {
	Kubelet Kubelet
	Drill   func() *api.RunningDrill // the one that is registered on this node, or nil
}

// Preflight checks a move. It needs no registered drill, because a drill plans before it registers.
func (d DrillMoves) Preflight(ctx context.Context, p state.Pod, to string, o api.MoveOptions) (api.Preflight, error) {
	return d.Kubelet.Preflight(ctx, p.Name, to, o)
}

// Migrate moves the pod of the running drill, and refuses any other: those need the right to create a Migration. Of the options it
// uses only the mode. The end of ctx does not cancel the move.
func (d DrillMoves) Migrate(ctx context.Context, p state.Pod, to string, o api.MoveOptions, progress api.Progress) (api.Report, error) {
	drill := d.Drill()
	if drill == nil || drill.Pod != p.Name {
		return api.Report{}, api.Errorf(api.FailedPrecondition, "moving "+p.Name, "%s is a Kubernetes pod", p.Name).WithCure("use kubectl drover migrate")
	}
	return d.Kubelet.migrate(ctx, "drill-", p.Name, to, api.MoveOptions{Mode: o.Mode, Outlast: true}, progress)
}
