package memory

import (
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/waits"
)

// Stop statuses as wait4 reports them; see ptrace(2).
const (
	stopped     = 0x7f // the low byte
	stopTrap    = unix.PTRACE_EVENT_STOP<<16 | int(unix.SIGTRAP)<<8 | stopped
	stopSyscall = (int(unix.SIGTRAP)|0x80)<<8 | stopped
	stopSignal  = int(unix.SIGSTOP)<<8 | stopped
)

// scratch is the child's state for the process that it is tracing.
type scratch struct {
	thread     waits.Thread
	saved      unix.PtraceRegs
	mask, full uint64
	word       uint64
	status     int32
	suspended  bool // it received SIGSTOP meanwhile
	rseq       struct {
		pointer                     uint64
		size, signature, flags, pad uint32
	}
	dispatch struct{ mode, selector, offset, length uint64 }
	pause    unix.Timespec
	extra    extra
}

//go:nosplit
//go:norace
func ptrace(request int, thread int64, address uintptr, data unsafe.Pointer) unix.Errno {
	_, _, errno := unix.RawSyscall6(unix.SYS_PTRACE, uintptr(request), uintptr(thread), address, uintptr(data), 0, 0)
	return errno
}

// treat creates the userfaultfd and reports whether the process could be stopped. It runs in the child.
//
//go:nosplit
//go:norace
func treat(v *victim, s *scratch) (halted bool) {
	s.suspended, s.full = false, ^uint64(0)
	_, _, errno := unix.RawSyscall6(unix.SYS_PTRACE, unix.PTRACE_SEIZE, uintptr(v.thread), 0, 0, 0, 0)
	if errno != 0 {
		v.errno = int64(errno)
		return true
	}
	if !interrupt(v, s) {
		v.errno = int64(unix.EAGAIN)
		return false
	}
	if errno = examine(v, s); errno == 0 { // only now, so that the process's own system calls never bypass its seccomp filter
		const options = unix.PTRACE_O_SUSPEND_SECCOMP | unix.PTRACE_O_TRACESYSGOOD
		_, _, errno = unix.RawSyscall6(unix.SYS_PTRACE, unix.PTRACE_SETOPTIONS, uintptr(v.thread), 0, options, 0, 0)
	}
	if errno != 0 {
		v.errno = int64(errno)
		ptrace(unix.PTRACE_DETACH, v.thread, 0, nil)
		return true
	}
	if ptrace(unix.PTRACE_SETSIGMASK, v.thread, unsafe.Sizeof(s.full), unsafe.Pointer(&s.full)) == 0 && leaveCall(v, s) {
		takeUserfaultfd(v, s)
	}
	restore(v, s)
	return true
}

// interrupt stops a running process in the kernel's signal handling, where an interrupted system call can still be restarted.
//
//go:nosplit
//go:norace
func interrupt(v *victim, s *scratch) bool {
	if ptrace(unix.PTRACE_INTERRUPT, v.thread, 0, nil) != 0 {
		return false
	}
	const attempts, pause = 400, 50_000 // 20 ms, in steps of 50 µs
	s.pause.Nsec = pause
	for range attempts {
		pid, _, errno := unix.RawSyscall6(unix.SYS_WAIT4, uintptr(v.thread), uintptr(unsafe.Pointer(&s.status)), unix.WNOHANG|unix.WALL, 0, 0, 0)
		switch {
		case errno != 0 || pid != 0 && s.status&0xff != stopped:
			return false // exited
		case pid == 0:
			_, _, _ = unix.RawSyscall(unix.SYS_NANOSLEEP, uintptr(unsafe.Pointer(&s.pause)), 0, 0)
		case int(s.status)>>16 == unix.PTRACE_EVENT_STOP:
			return true
		default: // forward a signal to the process
			_, _, _ = unix.RawSyscall6(unix.SYS_PTRACE, unix.PTRACE_CONT, uintptr(v.thread), 0, uintptr(s.status>>8&0xff), 0, 0)
		}
	}
	return false
}

// examine returns an error if it is not safe to inject a system call into this thread now.
//
//go:nosplit
//go:norace
func examine(v *victim, s *scratch) unix.Errno {
	if int(s.status) != stopTrap {
		return unix.EBUSY // stopped by a signal, as a debugger or a shell does
	}
	s.thread.ID = v.thread
	if errno := s.thread.Load(); errno != 0 {
		return errno
	}
	s.thread.Repeat() // at once, in case nothing is injected
	s.saved = s.thread.Regs
	// Its system calls might be redirected to user space: Documentation/admin-guide/syscall-user-dispatch.rst.
	if ptrace(unix.PTRACE_GET_SYSCALL_USER_DISPATCH_CONFIG, v.thread, unsafe.Sizeof(s.dispatch), unsafe.Pointer(&s.dispatch)) == 0 && s.dispatch.mode != 0 {
		return unix.EOPNOTSUPP
	}
	if critical(v, s) || !save(v, s) {
		return unix.EAGAIN
	}
	if !peek(v, s, v.syscall) || s.word&(1<<(8*syscallSize)-1) != syscallInstruction {
		return unix.EAGAIN // it has called exec since the instruction was found
	}
	return ptrace(unix.PTRACE_GETSIGMASK, v.thread, unsafe.Sizeof(s.mask), unsafe.Pointer(&s.mask))
}

// critical reports whether the thread is in a restartable sequence. If it ran code elsewhere, the kernel would assume that it
// had left the sequence. See struct rseq and struct rseq_cs in include/uapi/linux/rseq.h.
//
//go:nosplit
//go:norace
func critical(v *victim, s *scratch) bool {
	errno := ptrace(unix.PTRACE_GET_RSEQ_CONFIGURATION, v.thread, unsafe.Sizeof(s.rseq), unsafe.Pointer(&s.rseq))
	if errno != 0 || s.rseq.pointer == 0 {
		return false
	}
	if !peek(v, s, s.rseq.pointer+8) {
		return true
	}
	section := s.word
	if section == 0 {
		return false
	}
	if !peek(v, s, section+8) {
		return true
	}
	start := s.word
	return !peek(v, s, section+16) || programCounter(&s.saved)-start < s.word
}

//go:nosplit
//go:norace
func peek(v *victim, s *scratch, address uint64) bool {
	return ptrace(unix.PTRACE_PEEKDATA, v.thread, uintptr(address), unsafe.Pointer(&s.word)) == 0
}

// takeUserfaultfd makes the process create a userfaultfd, copies it, and makes the process close its own.
//
//go:nosplit
//go:norace
func takeUserfaultfd(v *victim, s *scratch) {
	result, ok := inject(v, s, unix.SYS_USERFAULTFD, unix.O_CLOEXEC|unix.O_NONBLOCK|userModeOnly)
	if !ok {
		return
	}
	if result < 0 {
		v.errno = -result
		return
	}
	ours, _, errno := unix.RawSyscall(unix.SYS_PIDFD_GETFD, uintptr(v.pidfd), uintptr(result), 0)
	closed, ok := inject(v, s, unix.SYS_CLOSE, uint64(result))
	switch {
	case errno != 0:
		v.errno = int64(errno)
	case !ok || closed != 0:
		_, _, _ = unix.RawSyscall(unix.SYS_CLOSE, ours, 0, 0)
	default:
		v.fd, v.errno = int64(ours), 0
	}
}

// inject runs a system call in the stopped process and returns its result. Afterwards the process is stopped at the exit of the
// call, or has died.
//
//go:nosplit
//go:norace
func inject(v *victim, s *scratch, number, argument uint64) (result int64, ok bool) {
	s.thread.Regs = s.saved
	setCall(&s.thread.Regs, v.syscall, number, argument)
	if s.thread.Store() != 0 {
		return 0, false
	}
	for range 2 { // to the entry of the call, then to its exit
		if !proceed(v, s, unix.PTRACE_SYSCALL, stopSyscall) {
			return 0, false
		}
	}
	if s.thread.Load() != 0 {
		return 0, false
	}
	return callResult(&s.thread.Regs), true
}

// restore resumes the process where it was interrupted.
//
//go:nosplit
//go:norace
func restore(v *victim, s *scratch) {
	// A system call that was interrupted is restarted only by the kernel's signal handling.
	reenterCall(v, s)
	ptrace(unix.PTRACE_INTERRUPT, v.thread, 0, nil)
	proceed(v, s, unix.PTRACE_CONT, 0)
	s.thread.Regs = s.saved
	_ = s.thread.Store() // fails only if the thread was killed
	putBack(v, s)
	ptrace(unix.PTRACE_SETSIGMASK, v.thread, unsafe.Sizeof(s.mask), unsafe.Pointer(&s.mask))
	ptrace(unix.PTRACE_DETACH, v.thread, 0, nil)
	if s.suspended {
		_, _, _ = unix.RawSyscall(unix.SYS_PIDFD_SEND_SIGNAL, uintptr(v.pidfd), uintptr(unix.SIGSTOP), 0)
	}
}

// proceed runs the process until it stops with the given status or, if that is 0, with PTRACE_EVENT_STOP. There is no timeout,
// because the process must not be released before its registers are restored. Only two signals are not blocked: SIGKILL ends
// the wait, and SIGSTOP is delivered later.
//
//go:nosplit
//go:norace
func proceed(v *victim, s *scratch, how, stop int) bool {
	for {
		if ptrace(how, v.thread, 0, nil) != 0 {
			return false
		}
		if _, _, errno := unix.RawSyscall6(unix.SYS_WAIT4, uintptr(v.thread), uintptr(unsafe.Pointer(&s.status)), unix.WALL, 0, 0, 0); errno != 0 {
			return false
		}
		switch status := int(s.status); {
		case status&0xff != stopped:
			return false
		case status == stop || stop == 0 && status>>16 == unix.PTRACE_EVENT_STOP:
			return true
		case status == stopSignal:
			s.suspended = true
		case stop != 0 && status>>16 == 0: // a fault, which would repeat forever
			return false
		}
	}
}
