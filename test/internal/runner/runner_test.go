package main

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

const reportFile = "build/report.json"

// enterProject changes to a new Git repository with a Go module. Its tests can call ran, which adds their name to build/ran.
func enterProject(t *testing.T, packages map[string]string) {
	tree := fstest.MapFS{
		"go.mod":     {Data: []byte("module " + strings.TrimSuffix(module, "/") + "\n\ngo 1.24\n")},
		".gitignore": {Data: []byte("/build\n")},
		"Makefile":   {Data: []byte("missing:\n\t@echo no network; false\n")},
	}
	for dir, code := range packages {
		tree[dir+"/x_test.go"] = &fstest.MapFile{Data: []byte(`package x
import ("os"; "testing"; "time")
func ran(t *testing.T) { f, _ := os.OpenFile("../build/ran", os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600); f.WriteString(t.Name() + " ") }
func hang() { <-time.After(time.Minute) }
` + code)}
	}
	t.Chdir(t.TempDir())
	require.NoError(t, os.CopyFS(".", tree))
	out, err := exec.Command("sh", "-ec", "git init; git add .; git -c user.name=test -c user.email=test@example.com commit --no-gpg-sign -m test").CombinedOutput()
	require.NoError(t, err, "%s", out)
}

// screen is the runner's output. It interrupts the run when a test prints STOP.
type screen struct {
	strings.Builder
	stop func()
}

func (s *screen) Write(text []byte) (int, error) {
	if strings.Contains(string(text), "STOP") {
		s.stop()
	}
	return s.Builder.Write(text)
}

func runProject(t *testing.T, o options, more ...*suite) (string, error) {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	out := &screen{stop: stop}
	o.report = reportFile
	err := o.main(ctx, func([]goTest) []*suite { return append([]*suite{{name: "unit", has: tagged("")}}, more...) }, out)
	return out.String(), err
}

func reported(t *testing.T) (commit string, results map[string]any) {
	var file struct {
		Commit string
		Tests  []map[string]any
	}
	text, err := os.ReadFile(reportFile)
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, &file))
	results = map[string]any{}
	for _, r := range file.Tests {
		require.IsType(t, 1.2, r["seconds"])
		results[r["suite"].(string)+" "+r["name"].(string)] = r["result"]
	}
	require.Len(t, results, len(file.Tests))
	return file.Commit, results
}

// ran returns the tests that ran since the last call.
func ran(t *testing.T) string {
	names, _ := os.ReadFile("build/ran") // none, if it is missing
	require.NoError(t, os.RemoveAll("build/ran"))
	return strings.TrimSpace(string(names))
}

func TestARunContinuesAfterEveryKindOfFailure(t *testing.T) {
	enterProject(t, map[string]string{
		"broken": `func TestA(t *testing.T) { undefined() }`,
		"crashes": `func TestWaits(t *testing.T) { t.Parallel() }
			func TestFails(t *testing.T) { t.Run("part", func(t *testing.T) { t.Fatal("wrong answer") }) }
			func TestPanics(t *testing.T) { go panic("out of range"); hang() }
			func TestSkips(t *testing.T) { t.SkipNow() }
			func TestLast(t *testing.T) {}`,
		"leaks":  `func TestMain(m *testing.M) { m.Run(); println("left a mount"); os.Exit(1) }; func TestA(t *testing.T) { ran(t) }`,
		"silent": `func TestMain(m *testing.M) {}; func TestA(t *testing.T) {}`,
	})
	out, err := runProject(t, options{},
		&suite{name: "unprepared", needs: "missing", commands: []command{{"a", "true"}}},
		&suite{name: "commands", commands: []command{{"bad", "exit 3"}, {"good", "true"}}})
	require.ErrorIs(t, err, errFailed, out)
	commit, results := reported(t)
	require.Regexp(t, "^[0-9a-f]{40,}$", commit)
	require.Equal(t, map[string]any{
		"unit broken/TestA": "fail", "unit crashes/TestWaits": "pass", "unit crashes/TestFails": "fail", "unit crashes/TestPanics": "fail",
		"unit crashes/TestSkips": "skip", "unit crashes/TestLast": "pass", "unit leaks/TestA": "pass", "unit leaks/TestMain": "fail",
		"unit silent/TestA": "fail", "unprepared a": "fail", "commands bad": "fail", "commands good": "pass",
	}, results)
	require.Regexp(t, `\n4 passed, 7 failed, 1 skipped\n(FAIL .*\n){7}$`, out)
	for id, cause := range map[id]string{
		{"unit", "broken/TestA"}: "undefined", {"unit", "crashes/TestFails"}: "wrong answer", {"unit", "crashes/TestPanics"}: "out of range",
		{"unit", "leaks/TestMain"}: "left a mount", {"unprepared", "a"}: "no network", {"commands", "bad"}: "exit status 3",
	} {
		log, err := os.ReadFile(id.log())
		require.NoError(t, err)
		require.Contains(t, string(log), cause)
		require.Contains(t, out, cause)
	}

	_, err = runProject(t, options{run: "leaks/", again: "failed"})
	require.ErrorIs(t, err, errFailed)
	require.Equal(t, "TestA TestA", ran(t), "a package that failed runs again")
}

func TestAStoppedRunResumes(t *testing.T) {
	enterProject(t, map[string]string{"a": `func TestPasses(t *testing.T) { ran(t) }
		func TestFails(t *testing.T) { ran(t); t.Fail() }
		func TestSlow(t *testing.T) { ran(t); if os.Mkdir("../build/once", 0o700) == nil { println("STOP"); hang() } }
		func TestLast(t *testing.T) { ran(t) }`})
	requireRuns := func(o options, want string, wantErr error) {
		t.Helper()
		out, err := runProject(t, o)
		require.ErrorIs(t, err, wantErr, out)
		require.Equal(t, want, ran(t))
	}
	requireRuns(options{goFlags: []string{"-v"}}, "TestPasses TestFails TestSlow", errStopped)
	_, results := reported(t)
	require.Equal(t, map[string]any{"unit a/TestPasses": "pass", "unit a/TestFails": "fail"}, results)

	requireRuns(options{}, "TestSlow TestLast", errFailed)
	requireRuns(options{}, "", errFailed)
	requireRuns(options{again: "failed"}, "TestFails", errFailed)
	requireRuns(options{again: "all", shard: "2/2"}, "TestSlow TestLast", nil)
	_, results = reported(t)
	require.Len(t, results, 4, "a shard keeps the results of the others")

	require.NoError(t, os.WriteFile("a/input.txt", nil, 0o600))
	requireRuns(options{run: "^TestPasses$"}, "TestPasses", nil)
	commit, results := reported(t)
	require.Contains(t, commit, "-dirty-")
	require.Len(t, results, 1, "results of other code don't count")
	require.FileExists(t, reportFile+".old")
}

func TestBadInputRunsNothing(t *testing.T) {
	enterProject(t, map[string]string{"a": `func TestA(t *testing.T) {}`})
	for message, o := range map[string]options{
		"SHARD=13/12 is not a shard": {shard: "13/12"}, "choose from: unit": {suites: "unit,mash"}, "matches no test": {run: "Nothing"},
		"missing closing )": {run: "("}, "AGAIN=yes is unknown": {again: "yes"}, "with RUN instead": {goFlags: []string{"-run=A/b"}},
		"SAMPLE=HEAD is not": {sample: "HEAD"}, "SAMPLE=abcdef is not": {sample: "abcdef"}, "only mesh and Kubernetes": {sample: "abcdef0"},
	} {
		_, err := runProject(t, o)
		require.ErrorContains(t, err, message)
		require.NoFileExists(t, reportFile)
	}
}

func TestAFailureAmongRepeatsCounts(t *testing.T) {
	passed, failed := result{Result: pass}, result{Result: fail}
	require.Equal(t, []result{failed}, merge(nil, passed, failed, passed))
}

func TestTheTestsBesideAPanicRunAgain(t *testing.T) {
	enterProject(t, map[string]string{"a": `var begun = make(chan bool)
		func TestPanics(t *testing.T) { t.Parallel(); <-begun; panic("out of range") }
		func TestBeside(t *testing.T) { t.Parallel(); close(begun); if os.Mkdir("../build/once", 0o700) == nil { hang() } }`})
	out, err := runProject(t, options{goFlags: []string{"-parallel=2"}})
	require.ErrorIs(t, err, errFailed, out)
	_, results := reported(t)
	require.Equal(t, map[string]any{"unit a/TestPanics": "fail", "unit a/TestBeside": "pass"}, results)
}

func TestAFailedTestHidesNoLeakOfAnother(t *testing.T) {
	enterProject(t, map[string]string{"a": `var leaks int
		func TestMain(m *testing.M) { status := m.Run(); os.Exit(status + leaks) }
		func TestLeaks(t *testing.T) { leaks++ }
		func TestFailsOnce(t *testing.T) { if os.Mkdir("../build/once", 0o700) == nil { t.Fail() } }`})
	for range 2 {
		out, err := runProject(t, options{again: "failed"})
		require.ErrorIs(t, err, errFailed, out)
	}
	_, results := reported(t)
	require.Equal(t, map[string]any{"unit a/TestMain": "fail", "unit a/TestLeaks": "pass", "unit a/TestFailsOnce": "pass"}, results)
}
