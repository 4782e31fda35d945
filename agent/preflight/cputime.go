package preflight

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// checkCPUTime notes a process that depends on its CPU time. Linux can't set it, so it restarts at zero in a move.
func (sc *scanner) checkCPUTime(p *process) error {
	limits, err := os.ReadFile(fmt.Sprintf("/proc/%d/limits", p.pid))
	if err != nil {
		return err
	}
	if limitsCPUTime(string(limits)) {
		sc.note(p, "it has a limit on its CPU time (RLIMIT_CPU), and a move resets the time used to zero")
	}
	timers, err := os.ReadFile(fmt.Sprintf("/proc/%d/timers", p.pid))
	if err != nil {
		return err
	}
	if hasCPUTimer(string(timers)) {
		sc.note(p, "it has a timer on a CPU-time clock; the timer keeps its remaining time, but a move resets the clock to zero")
	}
	return nil
}

// limitsCPUTime reads the soft limit in proc_pid_limits(5).
func limitsCPUTime(limits string) bool {
	_, rest, found := strings.Cut(limits, "Max cpu time")
	return found && !strings.HasPrefix(strings.TrimSpace(rest), "unlimited")
}

// hasCPUTimer reads proc_pid_timers(5). The clock of a given process or thread has a negative ID.
func hasCPUTimer(timers string) bool {
	for line := range strings.Lines(timers) {
		if value, ok := strings.CutPrefix(line, "ClockID:"); ok {
			clock, _ := strconv.Atoi(strings.TrimSpace(value))
			if clock < 0 || clock == unix.CLOCK_PROCESS_CPUTIME_ID || clock == unix.CLOCK_THREAD_CPUTIME_ID {
				return true
			}
		}
	}
	return false
}
