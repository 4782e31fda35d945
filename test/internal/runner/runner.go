package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	logDir = "build/test-logs"
	// shownLines limits the output of a failed test on the terminal. Its log has all of it.
	shownLines = 120
	// A test that takes slowSeconds gets a line of progress.
	slowSeconds = 10
	// commandTimeout limits a test that is a command, and the preparation of a suite.
	commandTimeout = time.Hour
)

// runner runs tests and collects their results.
type runner struct {
	out       io.Writer
	goProgram string
	goFlags   []string // the user's
	report    *report  // nil if the results are not kept
	total     int

	made    []string // make targets
	results []result
	unsaved []result
	err     error // of the report or a log
}

func (r *runner) run(ctx context.Context, tests []test) {
	for _, group := range bySuite(tests) {
		if ctx.Err() != nil {
			return
		}
		s, start := group[0].suite, time.Now()
		fmt.Fprintf(r.out, "%s: %d to run\n", s.name, len(group))
		switch output, err := r.prepare(ctx, s); {
		case ctx.Err() != nil:
		case err != nil:
			r.record(fail, 0, output, ids(group)...)
		case s.commands == nil:
			r.runGoTests(ctx, group)
		default:
			r.runCommands(ctx, group)
		}
		r.save()
		fmt.Fprintf(r.out, "%s: took %v\n", s.name, time.Since(start).Round(time.Second))
	}
}

// prepare makes what a suite needs, unless an earlier one did.
func (r *runner) prepare(ctx context.Context, s *suite) (output string, err error) {
	for target := range strings.FieldsSeq(s.needs) {
		if slices.Contains(r.made, target) {
			continue
		}
		if output, err := shell(ctx, "make "+target, func(line string) { fmt.Fprint(r.out, line) }); err != nil {
			return output, err
		}
		r.made = append(r.made, target)
	}
	return "", nil
}

func (r *runner) runCommands(ctx context.Context, tests []test) {
	for _, t := range tests {
		start, verdict := time.Now(), pass
		output, err := shell(ctx, t.script, r.echo)
		if ctx.Err() != nil {
			return
		} else if err != nil {
			verdict = fail
		}
		r.record(verdict, time.Since(start).Seconds(), output, t.id())
	}
}

func shell(ctx context.Context, script string, echo func(string)) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	var output strings.Builder
	err := execute(ctx, []string{"bash", "-c", script}, nil, func(line string) {
		output.WriteString(line)
		echo(line)
	})
	if err != nil {
		fmt.Fprintf(&output, "%s: %v\n", script, errors.Join(err, ctx.Err()))
	}
	return output.String(), err
}

// echo prints a test's output as it comes, if the user gave -v.
func (r *runner) echo(text string) {
	if slices.Contains(r.goFlags, "-v") {
		fmt.Fprint(r.out, text)
	}
}

func ids(tests []test) (all []id) {
	for _, t := range tests {
		all = append(all, t.id())
	}
	return all
}

// record gives tests their result. Several share one if the same cause kept them from running.
func (r *runner) record(verdict string, seconds float64, output string, tests ...id) {
	for _, t := range tests {
		res := result{t, verdict, math.Round(seconds*100) / 100}
		r.results, r.unsaved = merge(r.results, res), append(r.unsaved, res)
		if verdict == fail {
			r.err = errors.Join(r.err, os.MkdirAll(filepath.Dir(t.log()), 0o755), os.WriteFile(t.log(), []byte(output), 0o644))
		}
	}
	switch {
	case verdict != pass:
		r.progress(strings.ToUpper(verdict), tests[0], seconds)
		fmt.Fprint(r.out, excerpt(output))
	case seconds >= slowSeconds:
		r.progress("ok", tests[0], seconds)
	}
	if seconds >= 1 { // quicker tests are saved with their package
		r.save()
	}
}

func (t id) log() string { return filepath.Join(logDir, t.Suite, t.Name+".log") }

func (r *runner) progress(word string, t id, seconds float64) {
	fmt.Fprintf(r.out, "%-4s [%d/%d] %s %s (%.1f s)\n", word, min(len(r.results), r.total), r.total, t.Suite, t.Name, seconds)
}

// excerpt indents a test's output. Of a long one it keeps both ends: some tests log before they fail, and others afterwards.
func excerpt(output string) (text string) {
	lines := slices.DeleteFunc(slices.Collect(strings.Lines(output)), func(line string) bool { return strings.HasPrefix(line, "=== ") })
	if omitted := len(lines) - shownLines; omitted > 0 {
		lines = slices.Replace(lines, shownLines/2, shownLines/2+omitted, fmt.Sprintf("(%d more lines are in the log)", omitted))
	}
	for _, line := range lines {
		text += "    " + strings.TrimSuffix(line, "\n") + "\n"
	}
	return text
}

func (r *runner) save() {
	if r.report != nil && len(r.unsaved) > 0 {
		r.err = errors.Join(r.err, r.report.update(func(stored []result) []result { return merge(stored, r.unsaved...) }))
	}
	r.unsaved = nil
}

// summarize prints the counts and then the failures, and returns how many there are.
func (r *runner) summarize() int {
	count := map[string]int{}
	for _, res := range r.results {
		count[res.Result]++
	}
	fmt.Fprintf(r.out, "\n%d passed, %d failed, %d skipped\n", count[pass], count[fail], count[skip])
	for _, res := range r.results {
		if res.Result == fail {
			fmt.Fprintf(r.out, "FAIL %s %s: see %s\n", res.Suite, res.Name, res.log())
		}
	}
	return count[fail]
}
