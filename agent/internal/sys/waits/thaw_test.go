package waits

import (
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAnExitIsSeenButNotReaped(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "sleep", "600")
	require.NoError(t, cmd.Start())
	require.True(t, alive(cmd.Process.Pid))
	require.NoError(t, cmd.Process.Kill())
	require.Eventually(t, func() bool { return !alive(cmd.Process.Pid) }, time.Minute, time.Millisecond)
	require.EqualError(t, cmd.Wait(), "signal: killed", "the parent still gets the status")
}
