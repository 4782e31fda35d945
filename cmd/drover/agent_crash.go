package main

import (
	"fmt"
	"runtime/debug"

	"golang.org/x/sys/unix"
)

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
