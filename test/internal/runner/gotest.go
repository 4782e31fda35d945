package main

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// packageID names a failure outside any test of the package, such as a leak that TestMain finds.
func (t test) packageID() id {
	if t.goPackage == nil {
		return t.id()
	}
	return id{t.suite.name, t.dir + "/TestMain"}
}

// runGoTests runs tests of one suite. A panic or a timeout ends a whole package, so the tests that had not begun then run again.
func (r *runner) runGoTests(ctx context.Context, tests []test) {
	for len(tests) > 0 && ctx.Err() == nil {
		// go test takes one -run for all its packages, and the names of all unit tests would not fit.
		unselected := map[*goPackage]int{}
		for _, t := range tests {
			if _, seen := unselected[t.goPackage]; !seen {
				unselected[t.goPackage] = t.untagged()
			}
			unselected[t.goPackage]--
		}
		whole := func(t test) bool { return t.constraint == "" && unselected[t.goPackage] == 0 }
		tests = slices.Concat(
			r.goTest(ctx, filter(tests, whole), false),
			r.goTest(ctx, filter(tests, func(t test) bool { return !whole(t) }), true),
		)
	}
}

func (p *goPackage) untagged() (n int) {
	for _, t := range p.tests {
		if t.constraint == "" {
			n++
		}
	}
	return n
}

// goTest runs go test once, and returns the tests to run again.
func (r *runner) goTest(ctx context.Context, tests []test, byName bool) (again []test) {
	if len(tests) == 0 {
		return nil
	}
	packages := map[string]*packageRun{}
	for _, t := range tests {
		if packages[t.dir] == nil {
			packages[t.dir] = &packageRun{runner: r, functions: map[string]*functionRun{}}
		}
		packages[t.dir].tests = append(packages[t.dir].tests, t)
		packages[t.dir].functions[t.function] = &functionRun{test: t}
	}
	var build strings.Builder // what the go command and the compiler print
	err := execute(ctx, r.goCommand(tests, byName), tests[0].suite.env, func(line string) {
		var e event
		if json.Unmarshal([]byte(line), &e) != nil {
			e.Output = line
		}
		r.echo(e.Output)
		dir := strings.TrimPrefix(e.Package, module)
		switch p := packages[dir]; {
		case ctx.Err() != nil: // a test that is interrupted has no result
		case p == nil:
			build.WriteString(e.Output)
		case e.Test == "" && e.isResult():
			again = append(again, p.finish(e, build.String())...)
			delete(packages, dir)
		default:
			p.handle(e)
		}
	})
	if ctx.Err() != nil {
		return nil
	}
	for _, dir := range slices.Sorted(maps.Keys(packages)) {
		again = append(again, packages[dir].finish(event{Action: fail}, fmt.Sprintf("%sgo test: %v\n", &build, err))...)
	}
	return again
}

func (r *runner) goCommand(tests []test, byName bool) []string {
	var dirs, functions []string
	for _, t := range tests {
		dirs, functions = append(dirs, "./"+t.dir), append(functions, t.function)
	}
	s, argv := tests[0].suite, []string{r.goProgram, "test", "-json", "-vet=off"} // make lint vets
	if !s.hermetic || r.report != nil {
		argv = append(argv, "-count=1")
	}
	if s.isolated {
		argv = append(argv, "-exec=unshare --mount --propagation private")
	}
	if byName {
		argv = append(argv, "-run=^("+strings.Join(functions, "|")+")$")
	}
	return slices.Concat(argv, slices.Compact(dirs), strings.Fields(s.flags), r.goFlags)
}

// event is a line of go test -json; see go doc test2json.
type event struct {
	Time                          time.Time
	Action, Package, Test, Output string
	Elapsed                       float64
}

func (e event) isResult() bool { return e.Action == pass || e.Action == fail || e.Action == skip }

// packageRun follows the events of one package.
type packageRun struct {
	runner    *runner
	tests     []test
	functions map[string]*functionRun
	output    strings.Builder // outside the selected tests
	failed    bool            // one of them
	panicked  bool            // one of them is known to have ended the process, so the others that ran are not to blame
}

type functionRun struct {
	test
	output  strings.Builder
	running bool
	since   time.Time
	done    bool
}

func (p *packageRun) handle(e event) {
	function, _, subtest := strings.Cut(e.Test, "/")
	f := p.functions[function]
	switch {
	case f == nil:
		p.output.WriteString(e.Output)
	case e.Action == "output":
		f.output.WriteString(e.Output)
	case subtest:
	case e.Action == "run" || e.Action == "cont":
		f.running, f.since = true, e.Time
	case e.Action == "pause":
		f.running = false
	case e.isResult():
		p.record(f, e.Action, max(e.Elapsed, e.Time.Sub(f.since).Seconds())) // Elapsed omits parallel subtests
	}
}

func (p *packageRun) record(f *functionRun, verdict string, seconds float64) {
	f.running, f.done, p.failed = false, true, p.failed || verdict == fail
	p.panicked = verdict == fail && strings.Contains(f.output.String(), "[recovered")
	p.runner.record(verdict, seconds, f.output.String(), f.id())
	f.output.Reset()
}

// finish handles the package's last event, and returns the tests that another's crash kept from running.
func (p *packageRun) finish(e event, build string) (left []test) {
	output := build + p.output.String()
	for _, t := range p.tests {
		switch f := p.functions[t.function]; {
		case f.running && !p.panicked:
			f.output.WriteString(output)
			p.record(f, fail, time.Since(f.since).Seconds())
		case !f.done:
			left = append(left, t)
		}
	}
	if p.runner.flagsSelect() {
		left = nil
	}
	defer p.runner.save()
	switch first := p.tests[0]; {
	case p.failed:
		fmt.Fprint(p.runner.out, excerpt(p.output.String()))
		return left
	case len(left) > 0:
		p.runner.record(fail, 0, output+"go test did not run this test\n", ids(left)...)
	case e.Action == fail:
		p.runner.record(fail, 0, output, first.packageID())
	default:
		p.runner.progress("ok", id{first.suite.name, first.dir}, e.Elapsed)
	}
	return nil
}

// flagsSelect reports whether the user's flags for go test leave tests out.
func (r *runner) flagsSelect() bool {
	return slices.ContainsFunc(r.goFlags, func(flag string) bool {
		name, _, _ := strings.Cut(strings.TrimLeft(flag, "-"), "=")
		return name == "run" || name == "skip" || name == "failfast"
	})
}
