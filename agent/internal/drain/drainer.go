package drain

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/internal/migration"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/ownership"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
	"github.com/drover-mesh/drover/transport"
)

// Drainer moves all pods off this node, and back. It serves the drain methods of the control API.
type Drainer struct {
	Proposer  *cluster.Proposer
	Node      *node.Node
	Moves     *migration.Manager
	Owner     *ownership.Owner
	Peers     *http.Client
	Quorum    *quorum.Quorum
	Reader    *cluster.Reader
	Readiness func() cluster.Readiness

	runs runs
}

// Running reports whether a drain or undrain is in progress.
func (dr *Drainer) Running() bool { return dr.runs.running() }

// runs lets one drain or undrain of this node go on at a time.
type runs struct {
	mu  sync.Mutex
	now *drainRun // nil if there is none
}

type drainRun struct {
	cancel context.CancelCauseFunc
	over   chan struct{}
}

var errDrainCancelled = errors.New("it was cancelled")

// begin claims the node. moving ends with the run's cancellation or time-out, and not with ctx; the run's own context ends
// with either. The cause of its end says which it was. end must be called.
func (d *runs) begin(ctx context.Context, what string, timeout time.Duration) (run, moving context.Context, end func(), err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.now != nil {
		return nil, nil, nil, api.Errorf(api.FailedPrecondition, what, "a drain or undrain of it is under way").WithCure("wait until that has ended")
	}
	moving, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	stopTimer := func() {}
	if timeout > 0 {
		moving, stopTimer = context.WithTimeoutCause(moving, timeout, fmt.Errorf("it took longer than %s", timeout))
	}
	run, stop := context.WithCancelCause(moving)
	unhook := context.AfterFunc(ctx, func() { stop(errors.New("whoever asked for it has gone")) })
	x := &drainRun{cancel: cancel, over: make(chan struct{})}
	d.now = x
	return run, moving, func() {
		unhook()
		stop(nil)
		stopTimer()
		cancel(nil)
		d.mu.Lock()
		defer d.mu.Unlock()
		d.now = nil
		close(x.over)
	}, nil
}

func (d *runs) running() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.now != nil
}

// DrainNode implements [api.Nodes].
func (dr *Drainer) DrainNode(ctx context.Context, node string, o api.DrainOptions, progress api.DrainProgress) (api.DrainReport, error) {
	what := "draining " + node
	v, err := dr.Reader.ViewWithNode(ctx, what, node)
	if err != nil {
		return api.DrainReport{}, err
	}
	to := state.Request{To: o.To}
	if d := state.Schedule(v, to); len(d.Nodes) == 0 {
		return api.DrainReport{}, cluster.Unschedulable(what, v, to, d)
	}
	run, moving, end, err := dr.runs.begin(ctx, what, time.Duration(o.TimeoutMS)*time.Millisecond)
	if err != nil {
		return api.DrainReport{}, err
	}
	defer end()
	if !o.DryRun {
		if err := dr.Proposer.Change(run, what, state.CordonNode{Name: node, Cordoned: true}); err != nil {
			return api.DrainReport{}, err
		}
	}
	open := func() bool { n, _ := dr.Quorum.View().Node(node); return !n.Cordoned && !o.DryRun }
	d := dr.newDrain(o, progress)
	d.pods = func() ([]state.Pod, []blockedPod) {
		if open() { // somebody wants no drain any more
			return nil, nil
		}
		return toDrain(dr.Quorum.View(), node, dr.Owner.Busy)
	}
	d.choose = func(p state.Pod, planned, refused map[string]string) (string, *api.Error) {
		return dr.choose(p, state.Request{To: o.To, Planned: planned, Exclude: refused})
	}
	d.move, d.check = dr.moveAway, dr.checkMove
	r := dr.finish(run, moving, d, node, o)
	if open() {
		r.Stopped = "it was uncordoned meanwhile"
	}
	return r, drainError(what, r, "drover node drain "+node,
		fmt.Sprintf("drover node undrain %s --return moves back what was moved, and opens the node to pods again", node))
}

// UndrainNode implements [api.Nodes].
func (dr *Drainer) UndrainNode(ctx context.Context, node string, o api.DrainOptions, progress api.DrainProgress) (api.DrainReport, error) {
	what := "undraining " + node
	if _, err := dr.Reader.ViewWithNode(ctx, what, node); err != nil {
		return api.DrainReport{}, err
	}
	run, moving, end, err := dr.runs.begin(ctx, what, time.Duration(o.TimeoutMS)*time.Millisecond)
	if err != nil {
		return api.DrainReport{}, err
	}
	defer end()
	if !o.DryRun {
		if err := dr.Proposer.Change(run, what, state.CordonNode{Name: node, Cordoned: false}); err != nil {
			return api.DrainReport{}, err
		}
	}
	d := dr.newDrain(o, progress)
	d.pods = func() ([]state.Pod, []blockedPod) {
		if !o.Return {
			return nil, nil
		}
		return toReturn(dr.Quorum.View(), node)
	}
	d.choose = func(p state.Pod, planned, refused map[string]string) (string, *api.Error) {
		return dr.choose(p, state.Request{To: node, Open: node, Planned: planned, Exclude: refused})
	}
	d.move = dr.moveBack
	r := dr.finish(run, moving, d, node, o)
	return r, drainError(what, r, fmt.Sprintf("drover node undrain %s --return", node), "the node is open to pods again")
}

func (dr *Drainer) newDrain(o api.DrainOptions, progress api.DrainProgress) *drain {
	return &drain{parallel: max(1, o.Parallel), progress: progress}
}

// finish runs a drain, or rehearses it, and reports.
func (dr *Drainer) finish(run, moving context.Context, d *drain, node string, o api.DrainOptions) api.DrainReport {
	names := []string{}
	free, held := d.pods()
	for _, p := range free {
		names = append(names, p.Name)
	}
	for _, p := range held {
		names = append(names, p.Name)
	}
	d.progress.Planned(names)
	r := api.DrainReport{Node: node, Pods: []api.DrainedPod{}}
	if o.DryRun {
		r.Pods = append(r.Pods, d.dryRun(run)...)
	} else {
		d.changes = dr.Quorum.Watch(run)
		r.Pods = append(r.Pods, d.run(run, moving)...)
	}
	n, _ := dr.Quorum.View().Node(node)
	r.Cordoned = n.Cordoned
	if run.Err() != nil && r.Stayed() > 0 {
		r.Stopped = context.Cause(run).Error()
	}
	return r
}

// CancelDrain implements [api.Nodes].
func (dr *Drainer) CancelDrain(ctx context.Context, node string) error {
	dr.runs.mu.Lock()
	now := dr.runs.now
	dr.runs.mu.Unlock()
	if now == nil {
		return api.Errorf(api.NotFound, "cancelling the drain of "+node, "none is under way")
	}
	now.cancel(errDrainCancelled)
	select {
	case <-now.over:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// toDrain are the pods that have to leave a node: its own, and those that come to it by a move that began earlier.
func toDrain(v state.View, node string, busy func(uid string) bool) (free []state.Pod, held []blockedPod) {
	for _, p := range v.Pods() {
		g, moving := v.Migration(p.Migration)
		switch {
		case p.Node != node && !(moving && g.Target == node):
		case p.Deleting:
			held = append(held, blockedPod{p, "it is being removed"})
		case moving:
			held = append(held, blockedPod{p, "it is moving: " + g.String()})
		case busy(p.UID):
			held = append(held, blockedPod{p, "it is being started, moved or removed"})
		default:
			free = append(free, p)
		}
	}
	return free, held
}

// toReturn are the pods that drains moved away from a node, and that nobody has moved since.
func toReturn(v state.View, node string) (free []state.Pod, held []blockedPod) {
	for _, p := range v.Pods() {
		g, moving := v.Migration(p.Migration)
		switch {
		case p.DrainedFrom != node || p.Node == node || p.Deleting:
		case moving:
			held = append(held, blockedPod{p, "it is moving: " + g.String()})
		default:
			free = append(free, p)
		}
	}
	return free, held
}

func (dr *Drainer) choose(p state.Pod, r state.Request) (string, *api.Error) {
	r.Pod, r.Ready = &p, dr.Readiness()
	v := dr.Quorum.View()
	d := state.Schedule(v, r)
	if d.Node == "" {
		return "", cluster.Unschedulable("", v, r, d)
	}
	return d.Node, nil
}

// moveAway moves a pod of this node.
func (dr *Drainer) moveAway(ctx context.Context, p state.Pod, target string, progress api.Progress) (api.Report, bool, error) {
	x, err := dr.Moves.Start(p, target, api.MoveOptions{})
	if err != nil {
		return api.Report{}, false, err
	}
	report, err := dr.Moves.Follow(ctx, x, progress)
	return report, ctx.Err() == nil && targetsFault(x.Err()), err
}

// checkMove asks both ends whether a pod of this node can move there.
func (dr *Drainer) checkMove(ctx context.Context, p state.Pod, target string) (bool, error) {
	ahead, err := dr.Moves.Check(ctx, p, target, api.MoveOptions{})
	if err != nil {
		return api.AsError(err).Code == api.Unavailable, err
	}
	if len(ahead.Refusals) == 0 {
		return false, nil
	}
	e := api.Errorf(api.FailedPrecondition, fmt.Sprintf("moving %s to %s", p.Name, target), "it can't move")
	e.Refusals = ahead.Refusals
	return !slices.ContainsFunc(ahead.Refusals, func(r api.Refusal) bool { return r.Node != target }), e
}

// targetsFault says that a move failed before the pod was touched, for a reason that another target may not have.
func targetsFault(err error) bool {
	if refused, ok := errors.AsType[*migrate.RefusedError](err); ok {
		return refused.ByTarget()
	}
	if failed, begun := errors.AsType[*migrate.Error](err); begun {
		return failed.Step == "reserve" // the mesh says no: it was cordoned or filled since
	}
	return errors.Is(err, transport.ErrUnreachable) || errors.Is(err, transport.ErrLost)
}

// undoTimeout is how long the node of a pod may take to undo a move.
const undoTimeout = 2 * time.Minute

// moveBack lets the node that has a pod move it.
func (dr *Drainer) moveBack(ctx context.Context, p state.Pod, target string, progress api.Progress) (api.Report, bool, error) {
	owner := api.NewPeerClient(dr.Peers, dr.Node.Name, p.Node)
	undone := make(chan struct{})
	// Its end would only end the request; how the move ends is worth waiting for.
	unhook := context.AfterFunc(ctx, func() {
		defer close(undone)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
		defer cancel()
		_, _ = owner.CancelMigration(ctx, p.Name) // too late, or not begun: the move's own answer says how it ended
	})
	report, err := owner.Migrate(context.WithoutCancel(ctx), p.Name, target, api.MoveOptions{}, progress)
	if !unhook() {
		<-undone
	}
	return report, false, err
}
