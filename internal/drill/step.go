package drill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/drill/check"
	"github.com/drover-mesh/drover/internal/drill/report"
	"github.com/drover-mesh/drover/internal/drill/scenario"
)

var errUnsettled = errors.New("the mesh did not settle")

// step runs one step until its faults have ended and the mesh has settled. An error stops the drill.
func (r *run) step(ctx context.Context, number int, spec scenario.Step) error {
	if spec.Move != nil || spec.Drain != nil || spec.Evacuate != nil {
		defer r.checks.SuspendExec()()
	}
	s, err := r.replan(ctx, number, spec)
	if err != nil {
		return err
	}
	r.journal.logf("Step %d of %d: %s %s", number, len(r.plan.Steps), s.Kind, s.Detail)
	for _, f := range s.Faults {
		r.journal.logf("  with %s", f)
	}
	for _, text := range s.Risks {
		r.journal.logf("  note: %s", text)
	}
	m := r.planner.mesh
	a := &action{
		journal: r.journal,
		agent:   func() Agent { return r.place.Agent(s.Source) },
		pod:     m.pod, step: s, uncordon: s.drained != "" && !m.node(s.drained).Cordoned,
		result: report.Step{Kind: s.Kind, Detail: s.Detail, Started: time.Now()},
	}
	r.current = a
	pod, failure, err := r.perform(ctx, a)
	if err != nil {
		a.result.Error = cmp.Or(context.Cause(ctx), failure, err).Error()
		r.report.Steps = append(r.report.Steps, a.result)
		return err
	}
	r.record(number, a, a.outcome(ctx, failure, pod), pod)
	if err := r.checkGroup(ctx, a); err != nil {
		if ctx.Err() != nil {
			return err
		}
		r.failures = append(r.failures, fmt.Sprintf("step %d: %v", number, err))
	}
	if err := a.restore(ctx); err != nil {
		return err
	}
	r.current = nil
	return nil
}

// replan plans a step from the present state, since earlier faults may have changed the pod's node and the leader.
func (r *run) replan(ctx context.Context, number int, spec scenario.Step) (s Step, err error) {
	var m mesh
	poll(ctx, r.scenario.Checks.SettleWithin, func(context.Context) bool {
		m, err = survey(ctx, r.place, r.plan.Pod)
		return !unavailable(err) && len(m.names(func(n *node) bool { return n.down && slices.Contains(r.nodes.nodes, n.Name) })) == 0
	})
	if err := cmp.Or(ctx.Err(), err); err != nil {
		return s, err
	}
	for _, n := range m.nodes {
		if !slices.Contains(r.nodes.nodes, n.Name) {
			n.absent = errors.New("it was absent when the drill began")
		}
	}
	r.planner.mesh = m
	return r.planner.step(ctx, number, spec, m.pod.Node)
}

// perform runs an action under its faults. It returns the settled pod, and the action's own failure.
func (r *run) perform(ctx context.Context, a *action) (pod api.Pod, failure, err error) {
	within := r.scenario.Checks.SettleWithin
	in := &injection{nodes: r.nodes, journal: r.journal, step: a.step}
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		cancel()
		in.timers.Wait()
		in.lab.Wait()
		a.result.Ended = cmp.Or(a.result.Ended, time.Now())
	}()
	r.journal.add(a.step.Faults)
	if err := in.start(ctx); err != nil {
		return pod, nil, err
	}
	if failure = a.do(ctx); unavailable(failure) {
		a.awaitMove(ctx, a.step.faultTime()+within)
	}
	if a.step.spec.Failover == nil {
		a.result.Ended = time.Now()
	}
	in.timers.Wait()
	late := !r.journal.all(a.step.Faults, attempted)
	pod, err = r.settle(ctx, in)
	for err == nil && unavailable(failure) && pod.Node == a.step.Source && a.retried(ctx) {
		a.awaitMove(ctx, a.step.faultTime()+within)
		pod, err = r.settle(ctx, in)
	}
	if err != nil || !late {
		return pod, failure, err
	}
	if err := in.disarmMissed(ctx, within); err != nil {
		return pod, failure, err
	}
	pod, err = r.settle(ctx, in) // a point may have fired meanwhile
	return pod, failure, err
}

// settle waits for the end of the faults in effect, and then for the mesh.
func (r *run) settle(ctx context.Context, in *injection) (api.Pod, error) {
	within := r.scenario.Checks.SettleWithin
	if !in.nodes.await(ctx, in.step.faultTime()+max(within, recoveryTime), in.step.Faults, gone) {
		return api.Pod{}, fmt.Errorf("%w within %s: a node has not confirmed the end of its faults", errUnsettled, within)
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	pod, err := check.AwaitSettled(ctx, r.target)
	if err != nil {
		return pod, fmt.Errorf("%w within %s: %w", errUnsettled, within, err)
	}
	return pod, nil
}

// record reports a finished step. Its failure fails the drill only if no fault can have caused it.
func (r *run) record(number int, a *action, failure error, pod api.Pod) {
	if failure != nil {
		a.result.Error = api.AsError(failure).Why
		r.journal.logf("  the %s did not succeed: %s", a.step.Kind, a.result.Error)
		unfaulted := r.journal.all(a.step.Faults, func(f report.Fault) bool { return !started(f) })
		if unfaulted || a.step.spec.Failover != nil || a.step.spec.Evacuate != nil {
			r.failures = append(r.failures, fmt.Sprintf("step %d, %s %s: %s", number, a.step.Kind, a.step.Detail, a.result.Error))
		}
	}
	text := fmt.Sprintf("  %s is %s on %s", pod.Name, pod.Phase, pod.Node)
	if pause := a.result.PauseMS; pause > 0 {
		text += ", after a pause of " + report.Duration(time.Duration(pause*float64(time.Millisecond)))
	}
	r.journal.logf("%s", text)
	r.report.Steps = append(r.report.Steps, a.result)
}
