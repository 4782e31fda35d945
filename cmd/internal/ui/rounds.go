package ui

import (
	"fmt"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/units"
)

// pageSize is that of the pages that events count, in bytes.
const pageSize = 4096

// longRoundMS is how long a round must have taken for a line that stays. Short ones are many, and only their last one matters.
const longRoundMS = 1000

// round shows a round of memory.
func (p *Progress) round(r api.Round) {
	text := fmt.Sprintf("  %-9s  %8s  sent %s", fmt.Sprintf("round %d", r.Number), Milliseconds(r.MS), units.Size(r.Bytes))
	if r.DirtyRate > 0 || r.Number > 1 {
		text += fmt.Sprintf(", dirty rate %s/s, link %s/s", units.Size(int64(r.DirtyRate)), units.Size(int64(r.LinkRate)))
	}
	text += fmt.Sprintf(", %s remaining: %s", Duration(r.EstimateMS), r.Why)
	if r.MS >= longRoundMS || r.Next != "again" {
		p.Line("%s", text)
		return
	}
	p.Overwrite(text)
}

// throttled shows what processor time the pod has.
func (p *Progress) throttled(pct float64) {
	if pct >= 100 {
		p.Line("  %-9s  %8s", "throttle", "lifted")
		return
	}
	p.Line("  %-9s  %6.0f %%  of the pod's previous CPU time", "throttle", pct)
}
