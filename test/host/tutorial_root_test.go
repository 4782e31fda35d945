//go:build root

package host

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/lab"
)

// tutorialBlocks matches a block of commands, and the block of their output if one follows.
var tutorialBlocks = regexp.MustCompile("(?s)```sh\n(.*?)```\n(?:\n```text\n(.*?)```\n)?")

// Runs the commands of the tutorial in one shell, as a reader does, and compares the output that the page shows.
func TestGettingStarted(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/getting-started.md")
	require.NoError(t, err)
	// Another name, so that the test leaves a reader's own lab alone.
	text := strings.ReplaceAll(string(page), "--name tour", "--name "+tourName)
	blocks := tutorialBlocks.FindAllStringSubmatch(text, -1)
	require.NotEmpty(t, blocks)

	outputs := t.TempDir()
	outputOf := func(block int) string { return filepath.Join(outputs, strconv.Itoa(block)) }
	var script strings.Builder
	for i, block := range blocks {
		script.WriteString("exec >" + outputOf(i) + "\n" + block[1])
	}
	t.Cleanup(func() { require.NoError(t, lab.Down(context.Background(), tourName)) })
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	shell := exec.CommandContext(ctx, "bash", "-eux", "-o", "pipefail", "-c", script.String())
	shell.Dir = t.TempDir()
	shell.Env = append(shell.Environ(), "PATH="+filepath.Dir(executable)+":"+os.Getenv("PATH"))
	shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	shell.Cancel = func() error { return syscall.Kill(-shell.Process.Pid, syscall.SIGTERM) }
	shell.WaitDelay = 10 * time.Second
	var trace bytes.Buffer
	shell.Stderr = &trace
	require.NoError(t, shell.Run(), "%s", &trace)

	for i, block := range blocks {
		out, err := os.ReadFile(outputOf(i))
		require.NoError(t, err)
		t.Logf("%s%s", block[1], out)
		if want := block[2]; want != "" {
			require.Equal(t, want, strings.ReplaceAll(string(out), "\r\n", "\n"), "the output of:\n%s", block[1])
		}
	}
}
