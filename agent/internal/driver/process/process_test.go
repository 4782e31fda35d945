package process

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/state"
)

type oneCgroup string

func (dir oneCgroup) Cgroup(_, _ string) string { return string(dir) }

func TestEachSkipsOnlyAProcessThatHasExited(t *testing.T) {
	denied := func(pid int) error {
		dir := t.TempDir()
		require.NoError(t, os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte(strconv.Itoa(pid)+"\n"), 0o600))
		return Each(oneCgroup(dir), state.Pod{Containers: []state.Container{{Name: "app"}}}, func(string, int) error { return unix.EACCES })
	}
	exited := exec.CommandContext(t.Context(), "true")
	require.NoError(t, exited.Run())
	require.NoError(t, denied(exited.Process.Pid))
	require.ErrorIs(t, denied(os.Getpid()), unix.EACCES)
}
