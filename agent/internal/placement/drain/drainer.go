package drain

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/moves/dispatch"
	"github.com/drover-mesh/drover/agent/internal/moves/migration"
	"github.com/drover-mesh/drover/agent/internal/network/flows"
	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
	"github.com/drover-mesh/drover/transport"
)

// Drainer moves all pods off this node, and back. It serves the drain methods of the control API. In a strict mesh, a server
// also drains plain nodes. It coordinates the drain of any site.
type Drainer struct {
	Proposer  *cluster.Proposer
	Node      *node.Node
	Cold      ColdMover
	Measurer  *cluster.Measurer
	Dispatch  *dispatch.Dispatcher
	Events    *events.Log
	Moves     *migration.Manager
	Owner     *ownership.Owner
	Peers     *http.Client
	Quorum    *quorum.Quorum
	Reader    *cluster.Reader
	Readiness func() cluster.Readiness
	Flows     *flows.Carrier
	Router    *routing.Router

	mu   sync.Mutex
	runs map[string]*runs // by node or siteKey
}

// Running reports whether a drain or undrain of a node is in progress here.
func (dr *Drainer) Running(node string) bool { return dr.runsOf(node).running() }

func (dr *Drainer) runsOf(node string) *runs {
	dr.mu.Lock()
	defer dr.mu.Unlock()
	if dr.runs == nil {
		dr.runs = map[string]*runs{}
	}
	if node == "" {
		node = dr.Node.Name
	}
	if dr.runs[node] == nil {
		dr.runs[node] = new(runs)
	}
	return dr.runs[node]
}

// runs allows one drain or undrain of a node at a time.
type runs struct {
	mu      sync.Mutex
	current *drainRun // nil if there is none
}

// drainRun is a drain or undrain in progress.
type drainRun struct {
	cancel context.CancelCauseFunc
	done   chan struct{}
}

var errDrainCancelled = errors.New("it was cancelled")

// begin starts a run, or fails if one is in progress. Both contexts end when the run is cancelled or times out, and their cause
// says why. run also ends with ctx, and moving does not. The caller must call end.
func (d *runs) begin(ctx context.Context, what string, timeout time.Duration) (run, moving context.Context, end func(), err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.current != nil {
		return nil, nil, nil, api.Errorf(api.FailedPrecondition, what, "a drain or undrain of it is in progress").
			WithCure("wait until that has ended")
	}
	moving, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	stopTimer := func() {}
	if timeout > 0 {
		moving, stopTimer = context.WithTimeoutCause(moving, timeout, fmt.Errorf("it took longer than %s", timeout))
	}
	run, stop := context.WithCancelCause(moving)
	unhook := context.AfterFunc(ctx, func() { stop(errors.New("the client disconnected")) })
	x := &drainRun{cancel: cancel, done: make(chan struct{})}
	d.current = x
	return run, moving, func() {
		unhook()
		stop(nil)
		stopTimer()
		cancel(nil)
		d.mu.Lock()
		defer d.mu.Unlock()
		d.current = nil
		close(x.done)
	}, nil
}

func (d *runs) running() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.current != nil
}

// DrainNode cordons a node and moves its pods to other nodes. It then waits for the connections that they have left behind.
func (dr *Drainer) DrainNode(ctx context.Context, node string, o api.DrainOptions, progress api.DrainProgress) (api.DrainReport, error) {
	what := "draining " + node
	v, err := dr.Reader.ViewWithNode(ctx, what, node)
	if err != nil {
		return api.DrainReport{}, err
	}
	if n, _ := v.Node(node); n.Kubernetes != nil {
		return api.DrainReport{}, api.Errorf(api.FailedPrecondition, what, "it is a Kubernetes node").WithCure("use kubectl drain " + n.Kubernetes.Name)
	}
	to := state.Request{To: o.To}
	if d := state.Schedule(v, to); len(d.Nodes) == 0 {
		return api.DrainReport{}, cluster.Unschedulable(what, v, to, d)
	}
	run, moving, end, err := dr.runsOf(node).begin(ctx, what, time.Duration(o.TimeoutMS)*time.Millisecond)
	if err != nil {
		return api.DrainReport{}, err
	}
	defer end()
	if !o.DryRun {
		if err := dr.Proposer.Change(run, what, state.CordonNode{Name: node, Cordoned: true}); err != nil {
			return api.DrainReport{}, err
		}
	}
	uncordoned := func() bool { n, _ := dr.Quorum.View().Node(node); return !n.Cordoned && !o.DryRun }
	d := dr.newDrain(o, progress)
	d.pods = func() ([]state.Pod, []blockedPod) {
		if uncordoned() { // uncordoning ends the drain
			return nil, nil
		}
		return toDrain(dr.Quorum.View(), node, dr.Owner.Busy)
	}
	trips := shortestTrips{} // guarded by d.plannedMu
	d.choose = func(p state.Pod, planned, refused map[string]string) (string, *api.Error) {
		return dr.choose(run, p, state.Request{To: o.To, Planned: planned, Exclude: refused}, trips)
	}
	d.move, d.check = dr.moveAway, dr.checkMove
	if node != dr.Node.Name {
		d.move, d.check = dr.moveOffOther, nil
	}
	if movesCold(v) {
		d.includeCold(dr.Cold)
		dr.groups(to).extend(moving, d, o.DryRun)
	}
	r := dr.execute(run, moving, d, node, o)
	dr.awaitConnections(run, node, &r, o.DryRun, uncordoned, progress)
	if uncordoned() {
		r.Stopped = "it was uncordoned meanwhile"
	}
	err = drainError(what, r, "drover node drain "+node, undrainHint("node", node, o))
	if !o.DryRun {
		dr.Events.Emit(drainEvent(err))
	}
	return r, err
}

// awaitConnections adds the connections that still need a node to r. If the drain has succeeded, it waits for the closed ones.
func (dr *Drainer) awaitConnections(ctx context.Context, node string, r *api.DrainReport, dryRun bool, uncordoned func() bool, progress api.DrainProgress) {
	closing, anchored := dr.connections(node)
	giveUp := func() bool { return dryRun || r.Stayed() > 0 || uncordoned() }
	pods, err := awaitClosing(ctx, closing, giveUp, node, progress)
	if r.Closing = append(r.Closing, pods...); err != nil {
		r.Stopped = err.Error()
	} else if unfinished(*r) > 0 && !dryRun && ctx.Err() != nil {
		r.Stopped = context.Cause(ctx).Error()
	}
	open, err := anchored()
	if r.Anchored = append(r.Anchored, open...); err != nil && r.Stopped == "" {
		r.Stopped = err.Error()
	}
}

// drainEvent says how a drain has ended.
func drainEvent(err error) events.Event {
	if err != nil {
		return events.Event{Type: events.Warning, Reason: "DrainIncomplete", Message: api.AsError(err).Why}
	}
	return events.Event{Type: events.Normal, Reason: "Drained", Message: "the drain is complete"}
}

// UndrainNode uncordons a node. With o.Return, it also moves back the pods that a drain moved away.
func (dr *Drainer) UndrainNode(ctx context.Context, node string, o api.DrainOptions, progress api.DrainProgress) (api.DrainReport, error) {
	what := "undraining " + node
	if _, err := dr.Reader.ViewWithNode(ctx, what, node); err != nil {
		return api.DrainReport{}, err
	}
	run, moving, end, err := dr.runsOf(node).begin(ctx, what, time.Duration(o.TimeoutMS)*time.Millisecond)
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
		return dr.choose(run, p, state.Request{To: node, Open: node, Planned: planned, Exclude: refused}, shortestTrips{})
	}
	d.move = dr.moveBack
	if movesCold(dr.Quorum.View()) {
		d.includeCold(dr.Cold)
		dr.groups(state.Request{To: node, Open: node}).extend(moving, d, o.DryRun)
	}
	r := dr.execute(run, moving, d, node, o)
	return r, drainError(what, r, fmt.Sprintf("drover node undrain %s --return", node), "the node is uncordoned")
}

func (dr *Drainer) newDrain(o api.DrainOptions, progress api.DrainProgress) *drain {
	return &drain{parallel: max(1, o.Parallel), progress: progress}
}

// execute runs a drain or its dry run, and returns the report.
func (dr *Drainer) execute(run, moving context.Context, d *drain, node string, o api.DrainOptions) api.DrainReport {
	names := []string{}
	free, blocked := d.pods()
	for _, p := range free {
		names = append(names, p.Name)
	}
	for _, p := range blocked {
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

// CancelDrain cancels the drain or undrain in progress, and waits for it to end.
func (dr *Drainer) CancelDrain(ctx context.Context, node string) error {
	runs := dr.runsOf(node)
	runs.mu.Lock()
	current := runs.current
	runs.mu.Unlock()
	if current == nil {
		return api.Errorf(api.NotFound, "cancelling the drain of "+node, "none is in progress")
	}
	current.cancel(errDrainCancelled)
	select {
	case <-current.done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// toDrain returns the pods that must leave a node: its own, and those of incoming moves that had already started. Its unused
// volumes come last.
func toDrain(v state.View, node string, busy func(uid string) bool) (free []state.Pod, blocked []blockedPod) {
	for _, p := range v.Pods() {
		move, moving := v.Migration(p.Migration)
		switch {
		case p.Node != node && !(moving && move.Target == node):
		case staysBehind(v, p):
		case p.Deleting:
			blocked = append(blocked, blockedPod{Pod: p, why: "it is being removed"})
		case moving:
			blocked = append(blocked, blockedPod{Pod: p, why: "it is moving: " + move.String()})
		case busy(p.UID):
			blocked = append(blocked, blockedPod{Pod: p, why: "it is being started, moved or removed"})
		case awaitsHolder(v, p):
			blocked = append(blocked, blockedPod{Pod: p, why: "it follows a volume that has not left", movable: true})
		default:
			free = append(free, p)
		}
	}
	unused, awaited := unusedVolumes(v, node)
	return append(free, unused...), append(blocked, awaited...)
}

// staysBehind reports whether a pod belongs to a DaemonSet, or to a Job and has finished. A finished pod does leave if it
// holds a named volume.
func staysBehind(v state.View, p state.Pod) bool {
	return p.Needs.Daemon || v.Finished(p) && (len(p.HeldVolumes()) == 0 || !movesCold(v))
}

// toReturn returns the pods that a drain moved away from a node, and that have not been moved since.
func toReturn(v state.View, node string) (free []state.Pod, blocked []blockedPod) {
	for _, p := range v.Pods() {
		move, moving := v.Migration(p.Migration)
		switch {
		case p.DrainedFrom != node || p.Node == node || p.Deleting:
		case moving:
			blocked = append(blocked, blockedPod{Pod: p, why: "it is moving: " + move.String()})
		case awaitsHolder(v, p):
			blocked = append(blocked, blockedPod{Pod: p, why: "it follows a volume that has not left", movable: true})
		default:
			free = append(free, p)
		}
	}
	return free, blocked
}

// choose asks the scheduler for a pod's target.
func (dr *Drainer) choose(ctx context.Context, p state.Pod, r state.Request, trips shortestTrips) (string, *api.Error) {
	r.Ready, r.Measured = dr.Measurer.ForArrivals(dr.Readiness()), dr.Measurer.Cached()
	if _, named := dr.Quorum.View().Node(r.To); !named {
		r.Measured = dr.Measurer.Fresh(ctx)
	}
	r.Measured = trips.correct(r.Measured)
	return chooseIn(dr.Quorum.View(), p, r)
}

// chooseIn completes r for a pod, and returns the best node. A volume goes where a new pod without needs would.
func chooseIn(v state.View, p state.Pod, r state.Request) (string, *api.Error) {
	r.Pod, r.Fresh = &p, r.Fresh || p.Stopped
	if _, ok := volumeOf(p); ok {
		exclude := map[string]string{p.Node: "the volume is there"}
		maps.Copy(exclude, r.Exclude)
		r.Pod, r.Exclude = nil, exclude
	}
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
	return report, ctx.Err() == nil && targetSpecific(x.Err()), err
}

// checkMove runs the preflight checks of a move. It returns the warnings, or whether another target might take the pod.
func (dr *Drainer) checkMove(ctx context.Context, p state.Pod, target string) (api.Warnings, bool, error) {
	result, err := dr.Moves.Check(ctx, p, target, api.MoveOptions{})
	return verdict(p, target, result, err)
}

// verdict turns the result of a preflight into that of a drain's check.
func verdict(p state.Pod, target string, result api.Preflight, err error) (api.Warnings, bool, error) {
	if err != nil {
		return "", api.AsError(err).Code == api.Unavailable, err
	}
	if len(result.Refusals) == 0 {
		return api.JoinWarnings(result.Warnings), false, nil
	}
	e := api.Errorf(api.FailedPrecondition, fmt.Sprintf("moving %s to %s", p.Name, target), "it can't move")
	e.Refusals = result.Refusals
	return "", !slices.ContainsFunc(result.Refusals, func(r api.Refusal) bool { return r.Node != target }), e
}

// targetSpecific reports whether a move failed before it touched the pod, for a reason that may not apply to another target.
func targetSpecific(err error) bool {
	if refused, ok := errors.AsType[*migrate.RefusedError](err); ok {
		return refused.ByTarget()
	}
	if failed, begun := errors.AsType[*migrate.Error](err); begun {
		return failed.Step == "reserve" // the target was cordoned or filled up since it was chosen
	}
	return errors.Is(err, transport.ErrUnreachable) || errors.Is(err, transport.ErrLost)
}

// moveBack asks the node that owns a pod to move it to target.
func (dr *Drainer) moveBack(ctx context.Context, p state.Pod, target string, progress api.Progress) (api.Report, bool, error) {
	report, err := dr.Dispatch.Move(ctx, p, target, api.MoveOptions{}, progress)
	return report, false, err
}
