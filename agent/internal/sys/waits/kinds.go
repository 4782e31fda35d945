package waits

import "golang.org/x/sys/unix"

// restartUnlessHandled is ERESTARTNOHAND of the kernel's include/linux/errno.h. The call fails with EINTR if a signal handler
// runs, and is repeated otherwise.
const restartUnlessHandled = 514

// hasDeadline reports whether the kernel continues the call from the thread's restart_block.
func (c call) hasDeadline() bool {
	switch c.number {
	case unix.SYS_NANOSLEEP, sysPoll, unix.SYS_RESTART_SYSCALL:
		return true
	case unix.SYS_CLOCK_NANOSLEEP:
		return c.args[1]&unix.TIMER_ABSTIME == 0
	case unix.SYS_FUTEX:
		return c.args[3] != 0
	}
	return false
}

// endless reports whether a call that every stop interrupts (signal(7)) has no timeout.
//
//go:nosplit
//go:norace
func endless(number, third, fourth, fifth uint64) bool {
	switch number {
	case sysEpollWait, unix.SYS_EPOLL_PWAIT:
		return int32(fourth) < 0
	case unix.SYS_EPOLL_PWAIT2, unix.SYS_SEMTIMEDOP:
		return fourth == 0
	case unix.SYS_RT_SIGTIMEDWAIT:
		return third == 0
	case unix.SYS_IO_GETEVENTS:
		return fifth == 0
	}
	return number == unix.SYS_SEMOP
}

// onSocket reports whether every stop interrupts a call if its socket has SO_RCVTIMEO or SO_SNDTIMEO.
//
//go:nosplit
//go:norace
func onSocket(number uint64) bool {
	switch number {
	case unix.SYS_ACCEPT, unix.SYS_ACCEPT4, unix.SYS_CONNECT, unix.SYS_SENDFILE, unix.SYS_SPLICE,
		unix.SYS_READ, unix.SYS_READV, unix.SYS_PREADV2, unix.SYS_RECVFROM, unix.SYS_RECVMSG, unix.SYS_RECVMMSG,
		unix.SYS_WRITE, unix.SYS_WRITEV, unix.SYS_PWRITEV2, unix.SYS_SENDTO, unix.SYS_SENDMSG, unix.SYS_SENDMMSG:
		return true
	}
	return false
}
