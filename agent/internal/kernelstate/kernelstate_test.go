package kernelstate

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDeadlinesAreParsed(t *testing.T) {
	for line, want := range map[string]Deadline{
		"7 futex_wait_restart 500 9 9 9 9 100 100":          {7, "futex", 500},
		"7 do_restart_poll.llvm.12 9 9 9 2 30 100 100":      {7, "poll", 2_000_000_030},
		"7 hrtimer_nanosleep_restart 9 1 500 9 9 100 140":   {7, "nanosleep", 500},
		"7 hrtimer_nanosleep_restart 9 7 500 9 9 100 140":   {7, "nanosleep", 460}, // the host was suspended
		"7 posix_cpu_nsleep_restart 9 -6 500 9 9 100 100":   {7, "clock_nanosleep", 0},
		"7 do_no_restart_syscall 500 1 500 500 500 100 100": {7, "", 0},
	} {
		got, err := parseDeadline(line)
		require.NoError(t, err)
		require.Equal(t, want, got, line)
	}
}

func FuzzParseLines(f *testing.F) {
	f.Add("7 futex_wait_restart 500 9 9 9 9 100 100 \n")
	f.Add("4711 104 2 0 0 0 \n4712 0 0 1 0 0 \n")
	f.Add("3 18446612682139852800 \n3 18446612682139852800 \n")
	f.Fuzz(func(t *testing.T, text string) {
		deadlines, _ := parseLines(strings.NewReader(text), parseDeadline)
		sockets, _ := parseLines(strings.NewReader(text), parseSocket)
		files, _ := parseOpenFiles(strings.NewReader(text))
		require.LessOrEqual(t, max(len(deadlines), len(sockets), len(files)), 1+strings.Count(text, "\n"))
	})
}
