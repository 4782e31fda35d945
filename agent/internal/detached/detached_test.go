package detached

import (
	"context"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEnvironHidesSystemd(t *testing.T) {
	t.Setenv("NOTIFY_SOCKET", "/run/notify")
	t.Setenv("NOTIFY_SOCKETS", "kept")
	require.NotContains(t, Environ(), "NOTIFY_SOCKET=/run/notify")
	require.Contains(t, Environ(), "NOTIFY_SOCKETS=kept")
}

func TestWait(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "sleep", "1000")
	require.NoError(t, cmd.Start())
	pid := cmd.Process.Pid
	start, alive, err := StartTime(pid)
	require.NoError(t, err)
	require.True(t, alive)

	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, Wait(cancelled, pid), context.Canceled)
	require.ErrorIs(t, WaitStarted(cancelled, pid, start), context.Canceled)
	require.NoError(t, WaitStarted(cancelled, pid, start+1), "another process had this PID")

	require.NoError(t, cmd.Process.Kill())
	require.NoError(t, Wait(t.Context(), pid))
	_, alive, err = StartTime(pid)
	require.NoError(t, err)
	require.False(t, alive, "a zombie")
	require.Error(t, cmd.Wait())
}

// A process chooses its own name, which may look like the fields after it.
func FuzzParseStartTime(f *testing.F) {
	for _, name := range []string{"redis", "a) Z 1 2", "(", "a\nb"} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		ParseStartTime(name) // must not panic
		ticks, alive := ParseStartTime("7 (" + name + ") S" + strings.Repeat(" 0", 18) + " 4242 0 0\n")
		require.True(t, alive)
		require.EqualValues(t, 4242, ticks)
	})
}
