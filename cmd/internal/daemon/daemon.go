// Package daemon sets up a process that runs an agent.
package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"runtime/debug"

	"golang.org/x/sys/unix"
)

// Prepare sets how the process crashes and, unless GOGC is set, tunes its garbage collector until ctx ends.
func Prepare(ctx context.Context) error {
	if os.Getenv("GOGC") == "" {
		tuneGC(ctx, 100)
	}
	return abortOnCrash()
}

// RedirectStandardLog turns what libraries print with package log into warnings of log, so that all lines have one format.
func RedirectStandardLog(log *slog.Logger) {
	slog.SetLogLoggerLevel(slog.LevelWarn)
	slog.SetDefault(log)
}

// abortOnCrash makes a panic or a fatal runtime error end the process with SIGABRT. By default Go exits with code 2, which
// the systemd unit takes for an invalid configuration and does not restart.
//
// It also prevents a core file, which would contain the node's keys and the memory of pods. RLIMIT_CORE would not do: pods
// would inherit it, and the kernel ignores it when core_pattern is a pipe (core(5)). The dumpable flag is reset by execve.
func abortOnCrash() error {
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return fmt.Errorf("disabling core files: %w", err)
	}
	debug.SetTraceback("crash")
	return nil
}
