package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/bounded"
)

const pass, fail, skip = "pass", "fail", "skip"

type id struct {
	Suite string `json:"suite"`
	Name  string `json:"name"`
}

func (t test) id() id { return id{t.suite.name, t.name} }

type result struct {
	id
	Result  string  `json:"result"`
	Seconds float64 `json:"seconds"`
}

// report is the file of results, from which a run that was stopped resumes.
type report struct {
	path   string
	out    io.Writer
	Commit string   `json:"commit"`
	Tests  []result `json:"tests"`
}

// update changes the results in the file. Shards that run side by side share it. The results of another commit are set aside.
func (r *report) update(change func([]result) []result) error {
	if err := os.MkdirAll(filepath.Dir(r.path), 0o755); err != nil {
		return err
	}
	lock, err := os.Open(filepath.Dir(r.path))
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		return fmt.Errorf("locking %s: %w", lock.Name(), err)
	}
	var stored report
	text, err := bounded.ReadRecord(r.path)
	if err == nil {
		err = json.Unmarshal(text, &stored)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("reading %s: %w; remove it to start over", r.path, err)
	}
	if stored.Commit != r.Commit {
		if len(stored.Tests) > 0 {
			if err := os.Rename(r.path, r.path+".old"); err != nil {
				return err
			}
			fmt.Fprintf(r.out, "test: the checkout has changed, so all tests start over; the results of %s are now in %s.old\n", stored.Commit, r.path)
		}
		stored.Tests = []result{}
	}
	r.Tests = change(stored.Tests)
	if text, err = json.MarshalIndent(r, "", " "); err != nil {
		return err
	}
	return durable.WriteFile(r.path, append(text, '\n'), 0o644)
}

// merge adds results. If a test ran more than once, its failure counts.
func merge(results []result, more ...result) []result {
	for _, r := range more {
		if i := slices.IndexFunc(results, func(old result) bool { return old.id == r.id }); i < 0 {
			results = append(results, r)
		} else if results[i].Result != fail {
			results[i] = r
		}
	}
	return results
}

// resume returns the results that the selected tests already have, and the tests that have none. It first drops the results that
// again names: "failed" or "all".
func (r *report) resume(tests []test, again string) (kept []result, todo []test, err error) {
	selected := map[id]bool{}
	for _, t := range tests {
		selected[t.id()], selected[t.packageID()] = true, true
	}
	err = r.update(func(stored []result) []result {
		drop := map[id]bool{}
		for _, s := range stored {
			drop[s.id] = selected[s.id] && (again == "all" || again == "failed" && s.Result == fail)
		}
		for _, t := range tests { // a failed test hides what TestMain has found
			drop[t.packageID()] = drop[t.packageID()] || drop[t.id()] && t.goPackage != nil && t.hasMain
		}
		for _, t := range tests { // any test may have caused the failure of its package
			drop[t.id()] = drop[t.id()] || drop[t.packageID()]
		}
		return slices.DeleteFunc(stored, func(s result) bool { return drop[s.id] })
	})
	for _, s := range r.Tests {
		if selected[s.id] {
			kept, selected[s.id] = append(kept, s), false
		}
	}
	return kept, filter(tests, func(t test) bool { return selected[t.id()] }), err
}

// currentCommit names the code under test: the commit, and a checksum of the changes to it, if there are any.
func currentCommit(ctx context.Context) (string, error) {
	// sha256sum fails for a dangling link or a nested clone. Its message then stands for that entry.
	out, err := exec.CommandContext(ctx, "sh", "-ec",
		`git rev-parse HEAD; git diff --no-ext-diff HEAD; git ls-files -z --others --exclude-standard | xargs -0 -r sha256sum -- || true`).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("finding the commit, which needs a Git clone: %w: %s", err, out)
	}
	commit, changes, _ := strings.Cut(string(out), "\n")
	if changes != "" {
		commit += fmt.Sprintf("-dirty-%.4x", sha256.Sum256([]byte(changes)))
	}
	return commit, nil
}
