package preflight

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRelianceOnCPUTime(t *testing.T) {
	require.False(t, limitsCPUTime("Limit  Soft Limit\nMax cpu time   unlimited   unlimited   seconds\nMax file size 1 1 bytes\n"))
	require.True(t, limitsCPUTime("Limit  Soft Limit\nMax cpu time   60   unlimited   seconds\n"))
	require.False(t, hasCPUTimer("ID: 2\nsignal: 14/0\nnotify: signal/pid.3\nClockID: 1\n"))
	require.True(t, hasCPUTimer("ID: 1\nClockID: 0\nID: 0\nClockID: -6\n"))
}

func FuzzCPUTime(f *testing.F) {
	f.Add("Max cpu time 60 unlimited seconds\nClockID: 2\n")
	f.Fuzz(func(t *testing.T, text string) {
		require.True(t, !limitsCPUTime(text) || strings.Contains(text, "cpu"))
		require.True(t, !hasCPUTimer(text) || strings.Contains(text, "ClockID"))
	})
}
