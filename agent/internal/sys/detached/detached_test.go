package detached

import (
	"context"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEnvironHidesSystemd(t *testing.T) {
	t.Setenv("NOTIFY_SOCKET", "/run/notify")
	t.Setenv("NOTIFY_SOCKETS", "kept")
	require.NotContains(t, Environ(), "NOTIFY_SOCKET=/run/notify")
	require.Contains(t, Environ(), "NOTIFY_SOCKETS=kept")
}

func TestEnvironHidesTheCollector(t *testing.T) {
	t.Setenv("OTEL_EXPORTER_OTLP_HEADERS", "key=secret")
	require.NotContains(t, Environ(), "OTEL_EXPORTER_OTLP_HEADERS=key=secret")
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
