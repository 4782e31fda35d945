// Package report holds the result of a drill, and writes it as text, JSON, JUnit XML or an HTML page.
package report

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"
)

// Report is the result of one drill. All its times are by the clock of the command that ran the drill.
type Report struct {
	Passed      bool      `json:"passed"`
	ID          string    `json:"id"`
	Name        string    `json:"name"`
	Description string    `json:"description,omitempty"`
	Pod         string    `json:"pod"`
	Lab         bool      `json:"lab"`
	Seed        uint64    `json:"seed"`
	Started     time.Time `json:"started"`
	Ended       time.Time `json:"ended"`
	Stopped     string    `json:"stopped,omitempty"` // why the drill ended early
	Steps       []Step    `json:"steps"`
	Faults      []Fault   `json:"faults"`
	Checks      []Check   `json:"checks"`
}

// Step is a step of the scenario that has run.
type Step struct {
	Kind      string    `json:"kind"`             // move, drain, failover or wait
	Detail    string    `json:"detail,omitempty"` // such as "web from ams to fra"
	Started   time.Time `json:"started"`
	Ended     time.Time `json:"ended"`
	Error     string    `json:"error,omitempty"` // does not fail the drill, since a fault may well abort a move
	Migration string    `json:"migration,omitempty"`
	PauseMS   float64   `json:"pause_ms,omitempty"` // as the move reports it
}

// Fault is one fault on one node.
type Fault struct {
	Kind    string    `json:"kind"`
	Node    string    `json:"node"`
	Peers   []string  `json:"peers,omitempty"`
	Process string    `json:"process,omitempty"`
	At      string    `json:"at,omitempty"` // the point of the move
	Hit     bool      `json:"hit"`
	Healed  bool      `json:"healed"`
	Started time.Time `json:"started,omitzero"`
	Ended   time.Time `json:"ended,omitzero"`
	Detail  string    `json:"detail,omitempty"` // the measured effect, or why there was none
}

// String describes the fault, such as "kill agent on ams at source.freeze".
func (f Fault) String() string {
	text := strings.TrimSpace(f.Kind+" "+f.Process) + " on " + f.Node
	if len(f.Peers) > 0 {
		text += " toward " + strings.Join(f.Peers, ", ")
	}
	if f.At != "" {
		text += " at " + f.At
	}
	return text
}

// Check is the verdict of one check.
type Check struct {
	Name   string `json:"name"`
	Passed bool   `json:"passed"`
	Detail string `json:"detail,omitempty"` // what it saw
	Probe  *Probe `json:"probe,omitempty"`
}

// Probe is what a probe has measured.
type Probe struct {
	Attempts       int      `json:"attempts"`
	Failures       int      `json:"failures"`
	LongestPauseMS float64  `json:"longest_pause_ms"`
	Samples        []Sample `json:"-"` // for the time line; in a long drill each is the worst of several attempts
}

// Sample is one attempt of a probe.
type Sample struct {
	Started time.Time
	Latency time.Duration
	Failed  bool
}

// Conclude sets the end and the verdict. A drill passes if it ran to its end, had checks, and passed them all.
func (r *Report) Conclude(now time.Time) {
	r.Ended = now
	r.Passed = r.Stopped == "" && len(r.Checks) > 0 && len(r.Failed()) == 0
}

// Failed returns the names of the checks that failed.
func (r *Report) Failed() (names []string) {
	for _, c := range r.Checks {
		if !c.Passed {
			names = append(names, c.Name)
		}
	}
	return names
}

// Verdict is "passed", "failed", or "stopped" for a drill that ended early without a failed check.
func (r *Report) Verdict() string {
	switch {
	case r.Passed:
		return "passed"
	case r.Stopped != "" && len(r.Failed()) == 0:
		return "stopped"
	}
	return "failed"
}

// WriteJSON writes the report as one object. Its lists are never null.
func (r *Report) WriteJSON(w io.Writer) error {
	out := *r
	out.Steps, out.Faults, out.Checks = append([]Step{}, r.Steps...), append([]Fault{}, r.Faults...), append([]Check{}, r.Checks...)
	encoder := json.NewEncoder(w)
	encoder.SetIndent("", "  ")
	return encoder.Encode(out)
}

// Duration formats a duration for people.
func Duration(d time.Duration) string {
	switch {
	case d < 10*time.Millisecond:
		return fmt.Sprintf("%.1f ms", d.Seconds()*1000)
	case d < time.Second:
		return fmt.Sprintf("%d ms", d.Milliseconds())
	}
	return fmt.Sprintf("%.1f s", d.Seconds())
}
