package rebalance

import (
	"context"
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/moves/group"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/state"
)

// maxFailures is the number of failed steps at which a run gives up.
const maxFailures = 5

// A sender receives the progress of a run, concurrently.
type sender func(*droverv1.RebalanceProgress)

// apply plans and moves. The gain of a step may depend on the steps before it, so after a failure it plans again, without the pods of
// that step.
func (s *Service) apply(ctx context.Context, sel selection, send sender) error {
	report, failures := &droverv1.RebalanceReport{}, 0
	for again := true; again; {
		v, r, err := s.observeCurrent(ctx, sel)
		if err != nil {
			if failures == 0 && ctx.Err() == nil {
				return err
			}
			break
		}
		r.MaxMoves -= int(report.GetMoved())
		plan := state.PlanRebalance(v, r)
		send(&droverv1.RebalanceProgress{Part: &droverv1.RebalanceProgress_Plan{Plan: reportOf(plan, r)}})
		report = continued(report, reportOf(plan, r))
		if again = !s.takeSteps(ctx, sel, plan.Steps, report, send); again {
			failures++
			report.After = nil // it was predicted for the whole plan
			again = failures < maxFailures && ctx.Err() == nil && int(report.GetMoved()) < sel.maxMoves
		}
	}
	send(&droverv1.RebalanceProgress{Part: &droverv1.RebalanceProgress_Report{Report: report}})
	switch {
	case ctx.Err() != nil && report.GetAfter() == nil:
		return api.Errorf(api.Aborted, what, "it was cancelled").WithCure("pods that have moved stay on their new nodes")
	case failures > 0:
		return api.Errorf(api.FailedPrecondition, what, "%d of %d steps failed", failures, len(report.GetSteps())).
			WithCure("drover migrate POD --to NODE --dry-run checks a move; to leave a pod out, annotate it with " + state.AnnotationRebalance + ": never")
	}
	return nil
}

// observeCurrent first waits until this node knows how the previous step has ended.
func (s *Service) observeCurrent(ctx context.Context, sel selection) (state.View, state.RebalanceRequest, error) {
	if err := s.Proposer.Sync(ctx, what); err != nil {
		return state.View{}, state.RebalanceRequest{}, err
	}
	return s.observe(ctx, sel)
}

// takeSteps takes steps and adds them to report, until one fails. It reports whether all are done.
func (s *Service) takeSteps(ctx context.Context, sel selection, steps []state.RebalanceStep, report *droverv1.RebalanceReport, send sender) bool {
	for _, step := range steps {
		if ctx.Err() != nil {
			return false
		}
		moved, err := s.move(ctx, sel, step, send)
		out := endedStep(step, moved, err)
		report.Steps = append(report.Steps, out)
		report.Moved += int64(len(moved.Pods(api.MemberMoved)))
		s.announce(out)
		send(&droverv1.RebalanceProgress{Part: &droverv1.RebalanceProgress_Ended{Ended: out}})
		if err != nil {
			for _, m := range step.Moves {
				sel.failed[m.UID] = true
			}
			return false
		}
	}
	return true
}

// move checks a step against the current state, and moves its pods as one group.
func (s *Service) move(ctx context.Context, sel selection, step state.RebalanceStep, send sender) (api.GroupReport, error) {
	v, r, err := s.observeCurrent(ctx, sel)
	if err != nil {
		return api.GroupReport{}, err
	}
	if err := state.CheckStep(v, r, step); err != nil {
		return api.GroupReport{}, err
	}
	var members []group.Member
	var record state.RecordRebalance
	for _, m := range step.Moves {
		p, _ := v.PodByUID(m.UID)
		members = append(members, group.Member{Pod: p, Target: m.To})
		record.Moves = append(record.Moves, state.RebalancedMove{Pod: m.Pod, UID: m.UID, From: m.From, To: m.To, At: time.Now(), Bytes: m.Bytes})
	}
	// Record first: if this agent dies, the move may still finish.
	if err := s.Proposer.Change(ctx, what, record); err != nil {
		return api.GroupReport{}, err
	}
	report, err := s.Mover.Move(ctx, members, api.MoveOptions{}, func(pod string) api.Progress { return activity{pod, send} })
	if err != nil {
		for i := range record.Moves {
			record.Moves[i].Failed = i >= len(report.Members) || report.Members[i].Outcome == api.MemberStayed
		}
		if err := s.Proposer.Change(context.WithoutCancel(ctx), what, record); err != nil {
			s.Log.Warn("could not record that a move has failed", "err", err)
		}
	}
	return report, err
}

// announce emits an event for each pod of a step that has ended.
func (s *Service) announce(step *droverv1.RebalanceStep) {
	for _, m := range step.GetMoves() {
		e := events.Event{Type: events.Normal, Reason: "Rebalanced", Pod: m.GetPod()}
		e.Message = fmt.Sprintf("moved from %s to %s %s", m.GetFrom(), m.GetTo(), purpose(step))
		if !m.GetMoved() {
			e.Type, e.Reason, e.Series, e.Message = events.Warning, "RebalanceFailed", m.GetTo(), "not moved to "+m.GetTo()+": "+step.GetError()
		}
		s.Events.Emit(e)
	}
}

// activity passes on which step a pod's move has reached.
type activity struct {
	pod  string
	send sender
}

// Started implements [api.Progress].
func (activity) Started(api.Move) {}

// Event implements [api.Progress].
func (a activity) Event(e api.Event) {
	if e.State == api.StepStarted {
		a.send(&droverv1.RebalanceProgress{Part: &droverv1.RebalanceProgress_Activity{Activity: fmt.Sprintf("%s: %s", a.pod, e.Step)}})
	}
}
