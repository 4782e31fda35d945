// Command runner runs the repository's test suites for the Makefile, whose variables its messages name. It continues after a failure,
// and resumes a run that was stopped. Its arguments are flags for go test. See docs/develop/development.md.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
)

type options struct {
	suites, run, shard, sample string
	report, again              string
	list                       bool
	goFlags                    []string
}

var (
	errFailed  = errors.New("tests failed")
	errStopped = errors.New("stopped before all tests had run")
)

func main() {
	var o options
	flag.StringVar(&o.suites, "suites", "", "`names` of suites, separated by spaces or commas (default: all)")
	flag.StringVar(&o.run, "run", "", "only tests whose name matches this `regexp`")
	flag.StringVar(&o.shard, "shard", "", "only this `part` of the tests, such as 3/12")
	flag.StringVar(&o.sample, "sample", "", "only the mesh and Kubernetes tests that CI runs for this `commit`")
	flag.StringVar(&o.report, "report", "", "write the results to this `file`, and resume from it")
	flag.StringVar(&o.again, "again", "", "`which` tests of the report to run again: failed or all")
	flag.BoolVar(&o.list, "list", false, "print the tests instead of running them")
	flag.Parse()
	o.goFlags = flag.Args()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	defer stop()
	err := o.main(ctx, suites, os.Stdout)
	if !o.list {
		if err := removeAbandonedLabs(ctx); err != nil {
			fmt.Fprintf(os.Stderr, "test: removing the labs that tests left: %v; see drover lab ls\n", err)
		}
	}
	switch {
	case errors.Is(err, errFailed):
		os.Exit(1)
	case err != nil:
		fmt.Fprintln(os.Stderr, "test:", err)
		os.Exit(2)
	}
}

func (o options) main(ctx context.Context, suites func([]goTest) []*suite, out io.Writer) error {
	found, err := findTests(os.DirFS("."))
	if err != nil {
		return err
	}
	tests, err := catalog(suites(found), found)
	if err != nil {
		return err
	}
	if tests, err = o.choose(tests, out); err != nil {
		return err
	}
	if o.list {
		for _, t := range tests {
			fmt.Fprintln(out, t.suite.name, t.name)
		}
		return nil
	}
	r := &runner{out: out, goProgram: cmp.Or(os.Getenv("GO"), "go"), goFlags: o.goFlags, total: len(tests)}
	if o.report != "" {
		if tests, err = o.resume(ctx, r, tests); err != nil {
			return err
		}
	}
	r.run(ctx, tests)
	switch failures := r.summarize(); {
	case r.err != nil:
		return r.err
	case ctx.Err() != nil && r.report != nil:
		return fmt.Errorf("%w; to resume, repeat the command without AGAIN", errStopped)
	case ctx.Err() != nil:
		return errStopped
	case failures > 0:
		return errFailed
	case len(r.results) == 0 && len(tests) > 0:
		return errors.New("ARGS left no test to run")
	}
	return nil
}

func (o options) choose(tests []test, out io.Writer) ([]test, error) {
	part, err := parseShard(cmp.Or(o.shard, "1/1"))
	if err != nil {
		return nil, err
	}
	if tests, err = ofSuites(tests, strings.Fields(strings.ReplaceAll(o.suites, ",", " "))); err != nil {
		return nil, err
	}
	if o.sample != "" {
		seed := fmt.Sprintf("%.7s", o.sample) // every abbreviation of a commit has these
		if len(seed) < 7 || strings.Trim(o.sample, "0123456789abcdef") != "" {
			return nil, fmt.Errorf("SAMPLE=%s is not a commit's hash: write at least its first 7 digits, which git rev-parse prints", o.sample)
		}
		fixed, drawn := sample(tests, seed)
		tests = filter(tests, func(t test) bool { return slices.Contains(fixed, t) || slices.Contains(drawn, t) })
		if len(tests) == 0 {
			return nil, errors.New("a sample has only mesh and Kubernetes tests: omit SAMPLE or SUITES")
		}
		if !o.list {
			fmt.Fprintf(out, "sample %s: %d fixed tests and the %d below; to repeat it: make test-sample SAMPLE=%[1]s\n", seed, len(fixed), len(drawn))
			for _, t := range drawn {
				fmt.Fprintln(out, "   ", t.name)
			}
		}
	}
	tests, err = matching(tests, o.run)
	return part.take(tests), err
}

// resume gives the runner its report, and returns the tests that have no result there.
func (o options) resume(ctx context.Context, r *runner, tests []test) (todo []test, err error) {
	if !slices.Contains([]string{"", "failed", "all"}, o.again) {
		return nil, fmt.Errorf("AGAIN=%s is unknown: write AGAIN=failed or AGAIN=all", o.again)
	}
	if r.flagsSelect() {
		return nil, errors.New("the report would count tests of which ARGS runs only a part: select tests with RUN instead")
	}
	r.report = &report{path: o.report, out: r.out}
	if r.report.Commit, err = currentCommit(ctx); err != nil {
		return nil, err
	}
	if r.results, todo, err = r.report.resume(tests, o.again); err != nil {
		return nil, err
	}
	fmt.Fprintf(r.out, "test: commit %s; the results go to %s\n", r.report.Commit, o.report)
	if done := len(tests) - len(todo); done > 0 {
		fmt.Fprintf(r.out, "test: %d of %d already have a result; AGAIN=failed or AGAIN=all runs those again\n", done, len(tests))
	}
	return todo, nil
}
