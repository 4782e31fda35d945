package ui

import (
	"fmt"
	"strings"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/units"
)

// worthTelling is from how many bytes on a step has sent something. Connections that are kept alive send some hundred a
// second all the time.
const worthTelling = 16 << 10

// Progress shows a move as it goes on: a line a step when it ends and, on a terminal, the running step in place.
type Progress struct{ Screen }

// Started shows what moves where.
func (p *Progress) Started(m api.Move) {
	p.Line("%s: %s -> %s (%s)", m.Pod, m.From, m.To, m.Mode)
}

// Event shows what happened to a step.
func (p *Progress) Event(e api.Event) {
	switch e.State {
	case api.StepStarted, api.StepProgress:
		if e.Round != nil {
			p.round(*e.Round)
			return
		}
		if e.CPUPct > 0 {
			p.throttled(e.CPUPct)
			return
		}
		p.Overwrite(strings.TrimRight(fmt.Sprintf("  %-9s  %8s  %s", e.Step, "...", Transferred(e)), " "))
	case api.StepDone:
		note := e.Note
		if note == "" && e.BytesDone >= worthTelling {
			note = units.Size(e.BytesDone)
		}
		p.Line("  %-9s  %8s  %s", e.Step, Milliseconds(e.MS), note)
	case api.StepFailed:
		p.Line("  %-9s  %8s  failed on %s: %s", e.Step, Milliseconds(e.MS), e.Node, e.Note)
	case api.StepUndone:
		p.Line("  %-9s  %8s  %s", e.Step, "undone", e.Note)
	}
}

// Transferred is how far a step's transfer is.
func Transferred(e api.Event) string {
	if e.Remaining > 0 {
		return units.Size(e.Remaining*pageSize) + " remaining; the pod needs both nodes until then"
	}
	if e.State == api.StepProgress && e.Note != "" && e.Round == nil { // what holds it up
		return e.Note
	}
	if e.BytesTotal > 0 {
		return fmt.Sprintf("%s of %s (%d %%)", units.Size(e.BytesDone), units.Size(e.BytesTotal), min(100*e.BytesDone/e.BytesTotal, 100))
	}
	if e.BytesDone > 0 {
		return units.Size(e.BytesDone)
	}
	return e.Note
}

// Summary is a finished move in a sentence.
func Summary(r api.Report) string {
	return fmt.Sprintf("%s runs on %s. Downtime %s; %s sent in %s.",
		r.Pod, r.To, Milliseconds(r.DowntimeMS), units.Size(r.BytesSent), Duration(r.TotalMS))
}

// Silent is a Progress that shows nothing.
type Silent struct{}

// Started shows nothing.
func (Silent) Started(api.Move) {}

// Event shows nothing.
func (Silent) Event(api.Event) {}
