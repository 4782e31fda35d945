//go:build !amd64

package waits

import "golang.org/x/sys/unix"

func (c call) hasDeadline() bool {
	switch c.number {
	case unix.SYS_NANOSLEEP, unix.SYS_CLOCK_NANOSLEEP, unix.SYS_RESTART_SYSCALL:
		return true
	}
	return c.number == unix.SYS_FUTEX && c.args[3] != 0
}

func endless(_, _, _, _ uint64) bool { return false }

func onSocket(uint64) bool { return false }

// Repeat does nothing on this architecture, whose kernel has overwritten the first argument of an interrupted call.
func Repeat(*unix.PtraceRegs) bool { return false }
