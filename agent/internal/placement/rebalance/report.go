package rebalance

import (
	"cmp"
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/units"
	"github.com/drover-mesh/drover/state"
)

func reportOf(plan state.RebalancePlan, r state.RebalanceRequest) *droverv1.RebalanceReport {
	out := &droverv1.RebalanceReport{
		Before: costOf(plan.Before), After: costOf(plan.After), HasTraffic: len(r.Measured.Traffic) > 0, Truncated: plan.Truncated,
	}
	for _, step := range plan.Steps {
		out.Steps = append(out.Steps, stepOf(step))
	}
	for _, p := range plan.Unrepaired {
		out.Misplaced = append(out.Misplaced, &droverv1.MisplacedPod{Pod: p.Pod, Reason: p.Reason})
	}
	return out
}

// continued turns a new plan into the report of a run that has got as far as done.
func continued(done, plan *droverv1.RebalanceReport) *droverv1.RebalanceReport {
	plan.Steps, plan.Moved, plan.Before = done.GetSteps(), done.GetMoved(), cmp.Or(done.GetBefore(), plan.GetBefore())
	return plan
}

func costOf(c state.NetworkCost) *droverv1.NetworkCost {
	return &droverv1.NetworkCost{
		MeanRttMs: float64(c.MeanRTT) / float64(time.Millisecond), DelayMsPerSecond: c.Delay, CrossSiteBytesPerSecond: c.CrossSiteBytes,
	}
}

func stepOf(step state.RebalanceStep) *droverv1.RebalanceStep {
	out := &droverv1.RebalanceStep{
		Reason: step.Reason, GainMsPerSecond: step.Gain, SavedBytesPerSecond: step.CrossSiteSaved, Bytes: step.Bytes,
		DurationMs: step.Duration.Milliseconds(), Outcome: api.RebalancePlanned,
	}
	for _, m := range step.Moves {
		out.Moves = append(out.Moves, &droverv1.RebalanceMove{Pod: m.Pod, From: m.From, To: m.To})
	}
	return out
}

// endedStep describes a step with its result. moved has no members if the step did not start.
func endedStep(step state.RebalanceStep, moved api.GroupReport, err error) *droverv1.RebalanceStep {
	out := stepOf(step)
	if out.Outcome = api.RebalanceDone; err != nil {
		out.Outcome, out.Error = api.RebalanceFailed, err.Error()
	}
	for i, member := range moved.Members {
		m := out.GetMoves()[i]
		m.Moved = member.Outcome == api.MemberMoved
		if r := member.Report; r != nil {
			m.Id, m.DowntimeMs, m.BytesSent, m.Warnings = r.ID, r.DowntimeMS, r.BytesSent, r.Warnings.List()
		}
	}
	return out
}

// purpose completes a sentence about a move with its gain and cost.
func purpose(step *droverv1.RebalanceStep) string {
	why := fmt.Sprintf("to save %.0f ms of network delay per second", step.GetGainMsPerSecond())
	switch step.GetReason() {
	case state.ReasonRule:
		why = "to satisfy allowed sites or latency bounds"
	case state.ReasonLoad:
		why = "to relieve an overloaded node"
	case state.ReasonRoom:
		why = "to make room for another pod"
	}
	if n := len(step.GetMoves()); n > 1 {
		why = fmt.Sprintf("in a group of %d %s", n, why)
	}
	return why + ", with about " + units.Size(step.GetBytes()) + " of state"
}
