package configs

import (
	"fmt"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/internal/yamlfile"
)

// Error lists all problems of a configuration, in line order.
type Error struct {
	File     string
	Problems []Problem
}

// Problem is one mistake in a configuration.
type Problem struct {
	Line, Column int    // 1-based; 0 if the problem is a missing field
	Source       string // the line
	Field        string // path of the field, such as overlay.vni
	Why          string
	Valid        string // what would be valid; may be empty
}

// maxSource is the length of the longest line that an error shows.
const maxSource = 300

func newError(file string, data []byte, problems []Problem) *Error {
	lines := strings.Split(yamlfile.Source(data), "\n")
	for i, p := range problems {
		if p.Line > 0 && p.Line <= len(lines) && len(lines[p.Line-1]) <= maxSource {
			problems[i].Source = lines[p.Line-1]
		}
	}
	slices.SortStableFunc(problems, func(a, b Problem) int { return a.Line - b.Line })
	return &Error{File: file, Problems: problems}
}

// Error shows every problem as FILE:LINE:COLUMN, the line itself and what would be valid.
func (e *Error) Error() string {
	var b strings.Builder
	for i, p := range e.Problems {
		if i > 0 {
			b.WriteByte('\n')
		}
		b.WriteString(e.File)
		if p.Line > 0 {
			fmt.Fprintf(&b, ":%d:%d", p.Line, max(p.Column, 1))
		}
		fmt.Fprintf(&b, ": %s", p.Why)
		if p.Source != "" {
			number := fmt.Sprint(p.Line)
			before := []rune(p.Source)
			before = before[:min(max(p.Column-1, 0), len(before))]
			for i, r := range before {
				if r != '\t' {
					before[i] = ' '
				}
			}
			fmt.Fprintf(&b, "\n    %s | %s\n    %s | %s^", number, p.Source, strings.Repeat(" ", len(number)), string(before))
		}
		if p.Valid != "" {
			fmt.Fprintf(&b, "\n  valid: %s", p.Valid)
		}
	}
	return b.String()
}
