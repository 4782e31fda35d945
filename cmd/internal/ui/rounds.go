package ui

import (
	"fmt"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/units"
)

// pageSize is the size in bytes of the pages that events count.
const pageSize = 4096

// longRoundMS is the duration from which a round gets a permanent line. Short rounds are many, and only the last one matters.
const longRoundMS = 1000

// round shows a pre-copy round.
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

// throttled shows the pod's remaining share of CPU time.
func (p *Progress) throttled(pct float64) {
	if pct >= 100 {
		p.Line("  %-9s  %8s", "throttle", "lifted")
		return
	}
	p.Line("  %-9s  %6.0f %%  of the pod's previous CPU time", "throttle", pct)
}
