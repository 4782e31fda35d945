package watchdog

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOnlyPassedChecksAreReported(t *testing.T) {
	path := filepath.Join(t.TempDir(), "notify")
	systemd, err := net.ListenPacket("unixgram", path)
	require.NoError(t, err)
	defer systemd.Close()
	t.Setenv("NOTIFY_SOCKET", path)
	t.Setenv("WATCHDOG_USEC", "30000")
	t.Setenv("WATCHDOG_PID", "")

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	checks := 0
	Run(ctx, func(attempt context.Context) error {
		switch checks++; checks {
		case 1, 4:
			return nil
		case 2:
			return errors.New("no answer")
		case 5:
			cancel()
		}
		<-attempt.Done() // it hangs
		return attempt.Err()
	}, slog.New(slog.DiscardHandler))

	_, err = systemd.WriteTo([]byte("end"), systemd.LocalAddr())
	require.NoError(t, err)
	require.NoError(t, systemd.SetReadDeadline(time.Now().Add(time.Minute)))
	for _, want := range []string{"WATCHDOG=1", "WATCHDOG=1", "end"} {
		message := make([]byte, 64)
		n, _, err := systemd.ReadFrom(message)
		require.NoError(t, err)
		require.Equal(t, want, string(message[:n]))
	}
}

func TestWithoutWatchdogNothingIsChecked(t *testing.T) {
	t.Setenv("WATCHDOG_USEC", "")
	Run(t.Context(), func(context.Context) error {
		t.Fatal("checked")
		return nil
	}, slog.New(slog.DiscardHandler))
}
