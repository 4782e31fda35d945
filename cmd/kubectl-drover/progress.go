package main

import (
	"fmt"
	"io"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
)

// progress turns successive versions of a Migration into the lines that drover migrate prints.
type progress struct {
	ui.Progress
	printed map[[2]string]bool
}

func newProgress(screen ui.Screen) *progress {
	return &progress{Progress: ui.Progress{Screen: screen}, printed: map[[2]string]bool{}}
}

// first reports whether it is called for the first time with these arguments.
func (p *progress) first(kind, name string) bool {
	key := [2]string{kind, name}
	seen := p.printed[key]
	p.printed[key] = true
	return !seen
}

// show prints what is new in m.
func (p *progress) show(m *v1alpha1.Migration) {
	s := m.Status
	if s.Target.Node != "" && p.first("target", s.Target.String()) {
		mode := s.Mode
		if m.Spec.DryRun {
			mode = "dry run"
		}
		p.Started(api.Move{Pod: m.Spec.Pod, From: s.Source.String(), To: s.Target.String(), Mode: mode})
	}
	var running *api.Event
	for _, step := range s.Steps {
		e := api.Event{
			Step: step.Name, Node: step.Node, State: api.StepState(step.State), MS: api.Milliseconds(step.Duration.Duration),
			BytesDone: step.BytesDone, BytesTotal: step.BytesTotal, Note: step.Note,
		}
		if e.State == api.StepStarted || e.State == api.StepProgress {
			running = &e
		} else if p.first(step.State, step.Name) {
			p.Event(e)
		}
	}
	for _, warning := range s.Warnings {
		if p.first("warning", warning) {
			p.Warnings(api.Warnings(warning))
		}
	}
	for _, pod := range s.Pods {
		if pod.Phase.Finished() && p.first("pod", pod.Name) {
			p.Line("%s: %s: %s", pod.Name, pod.Phase, pod.Message)
		}
	}
	if running != nil {
		p.Event(*running)
	} else if !s.Phase.Finished() && len(s.Steps) == 0 {
		p.Overwrite("  " + s.Message)
	}
}

// writeResult writes the last lines about a Migration that did what was asked.
func writeResult(w io.Writer, m *v1alpha1.Migration) error {
	s := m.Status
	if !s.Phase.OK() {
		return nil
	}
	if s.Estimate != nil {
		fmt.Fprintf(w, "  %-9s  about %s\n", ui.Printable(s.Mode, ' '), describeCost(s.Estimate))
	}
	line := s.Message + "."
	if s.Cost != nil {
		line += fmt.Sprintf(" Downtime %s; %s sent in %s.", downtime(s.Cost), units.Size(s.Cost.BytesSent), ui.Duration(api.Milliseconds(s.Cost.Duration.Duration)))
	}
	if m.Spec.DryRun {
		line += " Nothing was changed."
	}
	_, err := fmt.Fprintln(w, ui.Printable(line, ' '))
	return err
}

func downtime(c *v1alpha1.Cost) string {
	if c == nil {
		return ""
	}
	return ui.Milliseconds(api.Milliseconds(c.Downtime.Duration))
}

func describeCost(c *v1alpha1.Cost) string {
	if c == nil {
		return ""
	}
	return fmt.Sprintf("%s in %s, with a downtime of %s", units.Size(c.BytesSent), ui.Duration(api.Milliseconds(c.Duration.Duration)), downtime(c))
}
