package pod

import (
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestParseSignal(t *testing.T) {
	for text, want := range map[string]unix.Signal{
		"SIGQUIT": 3, "winch": 28, "9": 9, "SIGIOT": 6, "SIGRTMIN": 34, "SIGRTMIN+3": 37, "RTMAX-2": 62, "rtmax": 64,
		"0": 0, "65": 0, "SIGRTMIN+31": 0, "SIGRTMIN-1": 0, "SIG": 0, "NOTHING": 0,
	} {
		require.Equal(t, want, parseSignal(text), text)
	}
}

func FuzzParseSignal(f *testing.F) {
	f.Add("SIGRTMIN+3")
	f.Add("-1")
	f.Fuzz(func(t *testing.T, text string) {
		signal := parseSignal(text)
		require.True(t, signal >= 0 && signal <= sigRTMax, signal)
	})
}
