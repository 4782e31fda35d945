package probe

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

const (
	reportInterval = 500 * time.Millisecond
	// restInterval joins the changes of many pods into one report.
	restInterval = 100 * time.Millisecond
	// maxReport is the most pods in one command, which keeps it below [state.MaxCommand].
	maxReport = 1000
)

// Reporter commits each change in the readiness of this node's pods, for Services. It is not safe for concurrent use.
type Reporter struct {
	Node     string
	Proposer *cluster.Proposer
	ListPods func(ctx context.Context, local bool) ([]api.Pod, error)
	// Listed, if set, gets each list of the pods, and the view from before it.
	Listed  func(state.View, []api.Pod)
	Changed *task.Signal
	Log     *slog.Logger

	restarts map[string]int // by UID, as of the last successful report
	failing  bool
	steady   bool // the next change of any pod will have a signal
}

// Run reports until ctx ends.
func (r *Reporter) Run(ctx context.Context) {
	task.Loop{Wake: task.On(r.Changed.Watch(ctx)), Rest: restInterval}.RunTimed(ctx, func(ctx context.Context) (again time.Duration, _ error) {
		if r.Report(ctx); !r.steady {
			again = reportInterval
		}
		return again, nil
	})
}

// Report commits the changes, if there are any. An agent calls it before it restarts containers, so that none that exited while
// it was down stays ready.
func (r *Reporter) Report(ctx context.Context) {
	err := r.report(ctx)
	if err != nil && !r.failing && ctx.Err() == nil {
		r.Log.Warn("Services use the last reported readiness of this node's pods", "err", err)
	}
	r.failing = err != nil
}

func (r *Reporter) report(ctx context.Context) error {
	v := r.Proposer.View()
	if r.steady = false; v.FeatureLevel() < state.LevelNetwork {
		return nil
	}
	pods, err := r.ListPods(ctx, true)
	if err != nil {
		return err
	}
	if r.Listed != nil {
		r.Listed(v, pods)
	}
	var changes []state.Readiness
	restarts := map[string]int{}
	for _, p := range pods {
		ready, was := p.Ready(), v.PodReady(p.UID)
		before, seen := r.restarts[p.UID]
		if paused(p) { // new connections wait for it, and must not be refused
			if ready = ready || was; seen {
				restarts[p.UID] = before
			}
		} else if restarts[p.UID] = p.Restarts(); seen && was && before != p.Restarts() {
			ready = false // or the new run would inherit its readiness, see [Manager.Ready]
		}
		if ready != was {
			changes = append(changes, state.Readiness{UID: p.UID, Epoch: p.Epoch, Ready: ready})
		}
	}
	for batch := range slices.Chunk(changes, maxReport) {
		if err := r.Proposer.Change(ctx, "reporting readiness", state.ReportReadiness{Node: r.Node, Pods: batch}); err != nil {
			return err
		}
	}
	r.restarts = restarts
	r.steady = len(changes) == 0 && !slices.ContainsFunc(v.PodsAt(r.Node), state.Pod.NeedsLease) && // the fence gives no signal
		!slices.ContainsFunc(pods, func(p api.Pod) bool {
			return paused(p) || !p.Ready() && p.Phase != api.PodStopped && p.Phase != api.PodSucceeded
		})
	return nil
}

// paused reports whether the pod is moving, or frozen for a checkpoint.
func paused(p api.Pod) bool {
	return p.Migration != "" || slices.ContainsFunc(p.Containers, func(c api.Container) bool { return c.State == string(pod.Frozen) })
}
