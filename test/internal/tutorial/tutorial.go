// Package tutorial runs the commands of a page of the manual as a reader does, and compares the output that the page shows.
package tutorial

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// blocks matches a block of commands, and the block of their output if one follows.
var blocks = regexp.MustCompile("(?s)```sh\n(.*?)```\n(?:\n```text\n(.*?)```\n)?")

// A Tutorial is a page, and where to run it.
type Tutorial struct {
	Page string   // its path
	Dir  string   // the shell's working directory
	Path string   // a directory to put first in PATH
	Swap []string // pairs of a text in the page and its replacement, such as the names of labs
}

// Run runs all blocks of commands in one shell.
func (tu Tutorial) Run(t *testing.T) {
	t.Helper()
	page, err := os.ReadFile(tu.Page)
	require.NoError(t, err)
	found := blocks.FindAllStringSubmatch(strings.NewReplacer(tu.Swap...).Replace(string(page)), -1)
	require.NotEmpty(t, found)

	outputs := t.TempDir()
	outputOf := func(block int) string { return filepath.Join(outputs, strconv.Itoa(block)) }
	var script strings.Builder
	for i, block := range found {
		script.WriteString("exec >" + outputOf(i) + "\n" + block[1])
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	shell := exec.CommandContext(ctx, "bash", "-eux", "-o", "pipefail", "-c", script.String())
	shell.Dir = tu.Dir
	shell.Env = append(shell.Environ(), "PATH="+tu.Path+":"+os.Getenv("PATH"))
	shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	shell.Cancel = func() error { return syscall.Kill(-shell.Process.Pid, syscall.SIGTERM) }
	shell.WaitDelay = 10 * time.Second
	var trace bytes.Buffer
	shell.Stderr = &trace
	if err := shell.Run(); err != nil {
		if shell.Process != nil {
			_ = shell.Cancel() // a loop may still run in the background; if not, there is nothing to end
		}
		t.Fatalf("%v\n%s", err, &trace)
	}

	for i, block := range found {
		out, err := os.ReadFile(outputOf(i))
		require.NoError(t, err)
		t.Logf("%s%s", block[1], out)
		if block[2] != "" {
			assert.NoError(t, compare(block[2], string(out)), "the output of:\n%s", block[1])
		}
	}
}

var quantity = regexp.MustCompile(`\b[\d.]+ (ms|s|B|KiB|MiB|GiB)\b`)

// compare fails unless the output has the lines that a page shows, and no others. If the page shows progress, the output may have
// more lines of it: the number of pre-copy rounds varies.
func compare(shown, output string) error {
	want := slices.Collect(strings.Lines(shown))
	showsProgress := slices.ContainsFunc(want, isProgress)
	for line := range strings.Lines(output) {
		switch {
		case len(want) > 0 && essence(line) == essence(want[0]):
			want = want[1:]
		case !showsProgress || !isProgress(line):
			return fmt.Errorf("the page does not show %q at its place in:\n%s", line, output)
		}
	}
	if len(want) > 0 {
		return fmt.Errorf("the page shows %q, which is missing in:\n%s", want[0], output)
	}
	return nil
}

func isProgress(line string) bool { return strings.HasPrefix(line, " ") }

// essence leaves out what differs between runs: times, sizes, and the details of an indented line of progress.
func essence(line string) string {
	words := strings.Fields(quantity.ReplaceAllString(line, "N"))
	if isProgress(line) && len(words) > 0 {
		return " " + words[0]
	}
	return strings.Join(words, " ")
}
