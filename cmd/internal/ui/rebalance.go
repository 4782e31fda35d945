package ui

import (
	"fmt"
	"io"
	"strings"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/units"
)

// WriteRebalancePlan prints the steps of a plan, and its predicted effect.
func WriteRebalancePlan(w io.Writer, plan *droverv1.RebalanceReport) error {
	var rows [][]string
	for i, step := range plan.GetSteps() {
		effect := []string{
			step.GetReason(), fmt.Sprintf("%.0f ms/s", step.GetGainMsPerSecond()), signedRate(step.GetSavedBytesPerSecond()),
			units.Size(step.GetBytes()) + ", " + Duration(float64(step.GetDurationMs())),
		}
		for _, m := range step.GetMoves() {
			rows = append(rows, append([]string{fmt.Sprint(i + 1), m.GetPod(), m.GetFrom(), m.GetTo()}, effect...))
			effect = []string{"same group", "", "", ""}
		}
	}
	text := "No move is worth its cost.\n"
	if before, after := plan.GetBefore(), plan.GetAfter(); len(rows) > 0 {
		if err := Table(w, []string{"STEP", "POD", "FROM", "TO", "REASON", "DELAY SAVED", "WAN SAVED", "COST"}, rows); err != nil {
			return err
		}
		text = fmt.Sprintf("\nPredicted: mean round trip %.1f -> %.1f ms, traffic between sites %s -> %s.\n", before.GetMeanRttMs(), after.GetMeanRttMs(),
			signedRate(before.GetCrossSiteBytesPerSecond()), signedRate(after.GetCrossSiteBytesPerSecond()))
	}
	if !plan.GetHasTraffic() {
		text += "No traffic has been measured: see drover topology.\n"
	}
	if plan.GetTruncated() {
		text += "The search reached its limit, so another run may gain more.\n"
	}
	var misplaced strings.Builder
	for _, p := range plan.GetMisplaced() {
		fmt.Fprintf(&misplaced, "%s stays outside its bounds on %s\n", p.GetPod(), Printable(p.GetReason(), ' '))
	}
	_, err := io.WriteString(w, text+misplaced.String())
	return err
}

func signedRate(bytes float64) string {
	if bytes <= -1 {
		return "-" + signedRate(-bytes)
	}
	return units.Size(int64(bytes)) + "/s"
}

// RebalanceProgress prints a running rebalance.
type RebalanceProgress struct {
	Screen
	steps, ended int
}

// Show prints a line for each move that has ended. On a terminal it also shows the running one.
func (r *RebalanceProgress) Show(p *droverv1.RebalanceProgress) {
	switch part := p.GetPart().(type) {
	case *droverv1.RebalanceProgress_Plan:
		if r.ended > 0 {
			r.Line("Planning again, without the pods that could not move.")
		}
		r.steps, r.ended = len(part.Plan.GetSteps()), 0
		_ = WriteRebalancePlan(r.Out, part.Plan) // like all progress, it must not stop the moves
	case *droverv1.RebalanceProgress_Activity:
		r.Overwrite(part.Activity)
	case *droverv1.RebalanceProgress_Ended:
		r.ended++
		for _, m := range part.Ended.GetMoves() {
			result := "not moved: " + part.Ended.GetError()
			if m.GetId() != "" {
				result = fmt.Sprintf("downtime %s, %s sent", Duration(m.GetDowntimeMs()), units.Size(m.GetBytesSent()))
			} else if m.GetMoved() {
				result = "moved"
			}
			r.Line("[%d/%d] %s %s -> %s: %s", r.ended, r.steps, m.GetPod(), m.GetFrom(), m.GetTo(), result)
			for _, warning := range m.GetWarnings() {
				r.Line("  warning: %s", warning)
			}
		}
	case *droverv1.RebalanceProgress_Report:
		if len(part.Report.GetSteps()) > 0 {
			r.Line("Made %s.", Count(int(part.Report.GetMoved()), "move"))
		}
	}
}
