package ui

import (
	"fmt"
	"strings"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/units"
)

// minShownBytes is the smallest transfer that a step reports. Keep-alives alone send a few hundred bytes per second.
const minShownBytes = 16 << 10

// Progress prints a line for each finished step of a move. On a terminal it also shows the running step in a status line.
type Progress struct {
	Screen
	failed bool   // the move is being settled, which can take until a lost node is back
	waits  string // what it last said that it waits for
}

// Started prints the pod, its source and its target.
func (p *Progress) Started(m api.Move) {
	p.failed, p.waits = false, ""
	p.Line("%s: %s -> %s (%s)", m.Pod, m.From, m.To, m.Mode)
}

// Event prints a step's progress or outcome.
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
		if p.failed && e.State == api.StepProgress {
			if e.Note != p.waits {
				p.Line("  %-9s  %8s  %s", e.Step, "...", e.Note)
			}
			p.waits = e.Note
			return
		}
		p.Overwrite(strings.TrimRight(fmt.Sprintf("  %-9s  %8s  %s", e.Step, "...", Transferred(e)), " "))
	case api.StepDone:
		note := strings.TrimSuffix(strings.TrimSuffix(e.Note, strings.Join(e.Warnings.List(), "; ")), "; ")
		if note == "" && e.BytesDone >= minShownBytes {
			note = units.Size(e.BytesDone)
		}
		p.Line("  %-9s  %8s  %s", e.Step, Milliseconds(e.MS), note)
		p.Warnings(e.Warnings)
	case api.StepFailed:
		p.failed = true
		p.Line("  %-9s  %8s  failed on %s: %s", e.Step, Milliseconds(e.MS), e.Node, e.Note)
	case api.StepUndone:
		p.Line("  %-9s  %8s  %s", e.Step, "undone", e.Note)
	}
}

// Warnings prints a line for each warning.
func (s *Screen) Warnings(warnings api.Warnings) {
	for _, w := range warnings.List() {
		s.Line("  warning: %s", w)
	}
}

// Transferred describes the progress of a step's transfer.
func Transferred(e api.Event) string {
	if e.Remaining > 0 {
		return units.Size(e.Remaining*pageSize) + " remaining; the pod needs both nodes until then"
	}
	if e.State == api.StepProgress && e.Note != "" && e.Round == nil { // the reason for a delay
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

// Summary describes a finished move in one line.
func Summary(r api.Report) string {
	if r.Mode == api.ModeCold {
		return fmt.Sprintf("%s is on %s, and still does not run; %s sent in %s.", r.Pod, r.To, units.Size(r.BytesSent), Duration(r.TotalMS))
	}
	if r.Asleep {
		return fmt.Sprintf("%s has moved to %s in its sleep; %s sent in %s.", r.Pod, r.To, units.Size(r.BytesSent), Duration(r.TotalMS))
	}
	line := fmt.Sprintf("%s runs on %s. Downtime %s; %s sent in %s.",
		r.Pod, r.To, Milliseconds(r.DowntimeMS), units.Size(r.BytesSent), Duration(r.TotalMS))
	if r.ClosingConnections > 0 {
		line += fmt.Sprintf(" %s finishes %s.", r.From, Count(r.ClosingConnections, "closed connection"))
	}
	return line
}

// Silent is a Progress that shows nothing.
type Silent struct{}

// Started shows nothing.
func (Silent) Started(api.Move) {}

// Event shows nothing.
func (Silent) Event(api.Event) {}
