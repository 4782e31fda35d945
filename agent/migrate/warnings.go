package migrate

import (
	"slices"
	"strings"

	"github.com/drover-mesh/drover/agent/internal/preserve"
)

// losses returns what an older agent or an unpatched CRIU at either end would lose of these uses.
func (p *Preflight) losses(uses []preserve.Use) (warnings []string, refusals []Refusal) {
	source := preserve.End{Node: p.Plan.Source, Kinds: p.Facts.Host.Preserves}
	target := preserve.End{Node: p.Plan.Target, Kinds: p.Offer.Preserves}
	for _, loss := range preserve.Losses(uses, source, target) {
		if loss.Refuse {
			refusals = append(refusals, Refusal{Node: loss.Node, Reason: loss.Reason, Cure: loss.Fix})
		} else {
			warnings = append(warnings, loss.String())
		}
	}
	return warnings, refusals
}

// warn adds warnings to the running step and to the move's report.
func (d *Departure) warn(warnings ...string) {
	for _, w := range warnings {
		w = strings.ReplaceAll(w, "\n", " ") // it can contain the name of a file or process
		if !slices.ContainsFunc(d.warnings, func(known string) bool { return withoutProcess(known) == withoutProcess(w) }) {
			d.warnings = append(d.warnings, w)
		}
	}
}

// withoutProcess cuts the process from the start of a warning. Two scans can find the same thing in different processes.
func withoutProcess(warning string) string {
	if _, rest, ok := strings.Cut(warning, ") in container "); ok {
		return rest
	}
	return warning
}

// inspector is a [Dump] that has inspected the pod again, because the pod has kept running since preflight.
type inspector interface {
	// Findings returns what preflight reports as [Facts.NotKept] and [Facts.Uses].
	Findings() (notKept []string, uses []preserve.Use)
}

// checkFindings warns of state that the pod has gained since preflight, or refuses to go on.
func (d *Departure) checkFindings() error {
	dump, ok := d.dump.(inspector)
	if !ok {
		return nil
	}
	notKept, uses := dump.Findings()
	lost, refusals := d.checked.losses(uses)
	if len(refusals) > 0 {
		return &RefusedError{Target: d.plan.Target, Refusals: refusals}
	}
	d.warn(slices.Concat(notKept, lost)...)
	return nil
}
