package drill

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/drill/check"
	"github.com/drover-mesh/drover/internal/drill/report"
	"github.com/drover-mesh/drover/internal/drill/scenario"
)

// run is one drill in progress.
type run struct {
	place    Place
	scenario scenario.Scenario
	planner  *planner
	plan     Plan
	journal  *journal
	nodes    *registration
	target   check.Target
	checks   *check.Group
	current  *action  // of the step that has not finished
	failures []string // of steps, which no fault explains
	report   report.Report
}

// Run runs a drill. An error means that it did not start, and injected nothing. When ctx ends, Run heals the faults, finishes
// the checks, and returns a report that says why it stopped.
func Run(ctx context.Context, place Place, s scenario.Scenario, o Options) (report.Report, error) {
	p, err := newPlanner(ctx, place, s, o)
	if err != nil {
		return report.Report{}, err
	}
	plan, err := p.plan(ctx)
	if err != nil {
		return report.Report{}, err
	}
	cleanup := context.WithoutCancel(ctx)
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	r := newRun(p, plan, o.Progress, stop)
	if err = r.nodes.begin(ctx, r.target.Nodes); err == nil {
		err = r.execute(ctx, stop)
	}
	if err != nil {
		_ = r.nodes.end(cleanup, "did not start") // a node that refused the drill does not know it
		return report.Report{}, err
	}
	if err := r.nodes.end(cleanup, r.report.Verdict()); err != nil {
		r.journal.logf("Note: a node may refuse other drills for up to %s: %v", r.nodes.ttl, err)
	}
	return r.report, nil
}

func newRun(p *planner, plan Plan, progress func(string), stop func(error)) *run {
	if progress == nil {
		progress = func(string) {}
	}
	s, id, now := p.scenario, strings.ToLower(rand.Text()[:12]), time.Now()
	j := &journal{progress: progress, results: map[string]report.Fault{}}
	nodes := &registration{
		place: p.place, journal: j, lost: stop, token: make([]byte, 16),
		drill: &droverv1.Drill{Id: id, Name: s.Name, Pod: plan.Pod, Origin: p.mesh.status.Node, Started: timestamppb.New(now)},
	}
	_, _ = rand.Read(nodes.token) // it never fails
	for _, step := range plan.Steps {
		nodes.ttl = min(max(nodes.ttl, step.faultTime()+baseTTL), maxTTL)
	}
	return &run{
		place: p.place, scenario: s, planner: p, plan: plan, journal: j, nodes: nodes,
		target: check.Target{
			DrillID: id, Pod: p.mesh.pod, Nodes: p.mesh.names(func(n *node) bool { return n.absent == nil }),
			Agent: func(node string) check.Agent { return p.place.Agent(node) }, Dial: p.place.Dial, StateLoss: s.Allows(scenario.StateLoss),
		},
		report: report.Report{ID: id, Name: s.Name, Description: s.Description, Pod: plan.Pod, Lab: p.place.Lab != nil, Seed: plan.Seed, Started: now},
	}
}

// execute runs a registered drill. It fails only if a check does not hold at the start.
func (r *run) execute(ctx context.Context, stop func(error)) (err error) {
	lasting, cancel := context.WithCancel(context.WithoutCancel(ctx)) // the checks also watch the recovery after a stop
	defer cancel()
	defer r.nodes.watch(lasting)()
	r.journal.logf("Drill %s on pod %s, with seed %d", r.plan.Name, r.plan.Pod, r.plan.Seed)
	for _, note := range r.plan.Notes {
		r.journal.logf("Note: %s", note)
	}
	detach := context.AfterFunc(ctx, cancel)
	r.checks, err = check.Start(lasting, checksOf(r.scenario, r.target, r.place), func(name string, err error) {
		r.journal.logf("  check %s failed: %v", name, err)
		if name == "single-copy" || slices.Contains(r.scenario.StopWhen, name) {
			stop(fmt.Errorf("check %s failed", name))
		}
	})
	if !detach() {
		if err == nil {
			r.checks.Finish(lasting, 0)
		}
		return api.Errorf(api.Aborted, "starting the drill", "%w", context.Cause(ctx))
	}
	if err != nil {
		return during("starting the drill", refusal("fix the pod or the check; nothing was injected", "%v", err))
	}
	cause := r.steps(ctx)
	if cause != nil {
		r.abort(lasting, cause)
	}
	r.conclude(lasting, cause)
	return nil
}

// steps runs all steps, or returns why it stopped.
func (r *run) steps(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, r.scenario.Timeout, fmt.Errorf("the scenario's timeout of %s has passed", r.scenario.Timeout))
	defer cancel()
	for spec := range r.scenario.Unrolled() {
		if err := r.step(ctx, len(r.report.Steps)+1, spec); err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		for _, c := range r.judge(r.journal.resultsOf(r.journal.faults())) {
			if !c.Passed && slices.Contains(r.scenario.StopWhen, c.Name) {
				return fmt.Errorf("check %s failed", c.Name)
			}
		}
	}
	return nil
}

// abort heals the faults, and undoes what the current step has begun.
func (r *run) abort(ctx context.Context, cause error) {
	r.report.Stopped = cause.Error()
	r.journal.logf("Stopping: %v", cause)
	a := r.current
	if a == nil {
		return
	}
	if len(a.step.Faults) > 0 && !errors.Is(cause, errHalted) { // a second halt could hit the next drill
		if err := r.nodes.halt(ctx); err != nil {
			r.journal.logf("  the faults end at their deadlines, since the halt failed: %v", err)
		}
	}
	a.cancel(ctx)
	if err := a.restore(ctx); err != nil {
		r.failures = append(r.failures, err.Error())
	}
	if !r.nodes.await(ctx, healTimeout, a.step.Faults, gone) {
		r.failures = append(r.failures, "a node has not confirmed the end of its faults: run drover drill halt")
	}
}

func (r *run) conclude(ctx context.Context, cause error) {
	checks := r.checks.Finish(ctx, r.scenario.Checks.SettleWithin)
	if errors.Is(cause, errUnsettled) { // it may have settled since, but too late
		checks[0] = check.Verdict(checks[0].Name, "", cause)
	}
	faults := r.journal.faults()
	if r.current != nil { // a fault that the stop has prevented did not miss
		pending := r.current.step.Faults
		faults = slices.Concat(faults[:len(faults)-len(pending)],
			slices.DeleteFunc(slices.Clone(pending), func(f Fault) bool { return !r.journal.all([]Fault{f}, attempted) }))
	}
	r.report.Faults = r.journal.resultsOf(faults)
	r.report.Checks = slices.Concat(checks, r.judge(r.report.Faults))
	r.report.Conclude(time.Now())
}

// judge returns the checks that the drill itself went as written.
func (r *run) judge(faults []report.Fault) []report.Check {
	var failed error
	if len(r.failures) > 0 {
		failed = errors.New(list(r.failures, "; "))
	}
	return append(check.Faults(faults), check.Verdict("steps", "no step failed without a fault", failed))
}
