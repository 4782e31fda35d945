package report

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"unicode"
)

// WriteText writes a table of the faults, a table of the checks, and the verdict.
func (r *Report) WriteText(w io.Writer) error {
	var out strings.Builder
	table := tabwriter.NewWriter(&out, 0, 0, 3, ' ', 0)
	if len(r.Faults) > 0 {
		fmt.Fprintln(table, "FAULT\tRESULT\tDETAIL")
		for _, f := range r.Faults {
			fmt.Fprintf(table, "%s\t%s\t%s\n", oneLine(f.String()), f.Result(), oneLine(f.Detail))
		}
		fmt.Fprintln(table)
	}
	fmt.Fprintln(table, "CHECK\tRESULT\tDETAIL")
	for _, c := range r.Checks {
		fmt.Fprintf(table, "%s\t%s\t%s\n", oneLine(c.Name), c.Result(), oneLine(c.Detail))
	}
	if err := table.Flush(); err != nil {
		return err
	}
	out.WriteString("\n")
	if r.Stopped != "" {
		fmt.Fprintf(&out, "Stopped early: %s\n", oneLine(r.Stopped))
	}
	verdict := fmt.Sprintf("Drill %s %s after %s", r.Name, r.Verdict(), Duration(r.Ended.Sub(r.Started)))
	if failed := r.Failed(); len(failed) > 0 {
		verdict += ": " + strings.Join(failed, ", ")
	}
	_, err := fmt.Fprintf(w, "%s%s. Repeat it with --seed %d.\n", &out, oneLine(verdict), r.Seed)
	return err
}

// Result says whether the check passed.
func (c Check) Result() string {
	if c.Passed {
		return "passed"
	}
	return "FAILED"
}

// Remains reports whether the fault began and is not known to have ended.
func (f Fault) Remains() bool { return !f.Healed && (f.Hit || !f.Started.IsZero()) }

// Result says whether the fault hit and was healed.
func (f Fault) Result() string {
	switch {
	case f.Remains():
		return "NOT HEALED"
	case !f.Hit:
		return "MISSED"
	}
	return "hit, healed"
}

// oneLine keeps a pod's output from breaking a table or controlling the terminal.
func oneLine(text string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsGraphic(r) {
			return ' '
		}
		return r
	}, text)
}
