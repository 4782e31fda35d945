package fill

import (
	"fmt"
	"os"
	"runtime"
	"sync/atomic"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// watchdog holds everything that a watchdog needs. It is filled in before the fork, and the child gets a copy.
type watchdog struct {
	state  *shared // the only memory that is shared rather than copied
	number uint32
	pager  int32 // pidfd of the watched process
	path   *byte
	args   **byte
	env    **byte
}

// slowStart is the delay in nanoseconds before restarting a pager that has repeatedly died right after starting.
const slowStart = 1e9

// program sets the command that the watchdog runs.
func (k *watchdog) program(args []string) error {
	path, err := unix.BytePtrFromString("/proc/self/exe")
	if err != nil {
		return err
	}
	argv, err := syscall.SlicePtrFromStrings(args)
	if err != nil {
		return err
	}
	env, err := syscall.SlicePtrFromStrings(os.Environ())
	if err != nil {
		return err
	}
	k.path, k.args, k.env = path, &argv[0], &env[0]
	return nil
}

// forkWatchdog forks a watchdog that shares the caller's descriptor table, and returns its pid. The watchdog is not active
// until its number is in shared.Charge.
//
// This forks a multithreaded program without exec, as package syscall does. The child has one thread, no Go runtime and blocked
// signals, so it may only make raw system calls.
func forkWatchdog(k *watchdog) (int, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var all, before uint64 = ^uint64(0), 0
	_, _, _ = unix.RawSyscall6(unix.SYS_RT_SIGPROCMASK, unix.SIG_SETMASK, uintptr(unsafe.Pointer(&all)), uintptr(unsafe.Pointer(&before)), 8, 0, 0)
	pid, errno := forkChild(k)
	_, _, _ = unix.RawSyscall6(unix.SYS_RT_SIGPROCMASK, unix.SIG_SETMASK, uintptr(unsafe.Pointer(&before)), 0, 8, 0, 0)
	if errno != 0 {
		return 0, fmt.Errorf("making the pager's keeper: %w", errno)
	}
	return int(pid), nil
}

// forkChild forks and returns only in the parent.
//
//go:noinline
//go:norace
//go:nosplit
func forkChild(k *watchdog) (uintptr, unix.Errno) {
	pid, _, errno := unix.RawSyscall6(unix.SYS_CLONE, unix.CLONE_FILES|uintptr(unix.SIGCHLD), 0, 0, 0, 0, 0)
	if errno != 0 || pid != 0 {
		return pid, errno
	}
	k.supervise()
	return 0, 0
}

// supervise is the watchdog's main loop. It restarts the pager whenever it exits, until another watchdog becomes active. The
// new pager forks its own watchdog and activates it with a single write, so only one of the two reacts to an exit.
//
//go:noinline
//go:norace
//go:nosplit
func (k *watchdog) supervise() {
	watched := k.pager
	for {
		if ended(watched) {
			if k.state.Charge != k.number {
				exit(0)
			}
			_, _, _ = unix.RawSyscall6(unix.SYS_WAIT4, ^uintptr(0), 0, unix.WNOHANG, 0, 0, 0)
			if k.state.Quick >= tooQuick {
				rest()
			}
			watched = k.start()
		} else if k.state.Charge > k.number {
			exit(0)
		}
	}
}

// start starts a pager and returns its pidfd. If the fork fails, the caller's loop retries.
//
//go:norace
//go:nosplit
func (k *watchdog) start() int32 {
	pid, _, errno := unix.RawSyscall6(unix.SYS_CLONE, unix.CLONE_FILES|uintptr(unix.SIGCHLD), 0, 0, 0, 0, 0)
	if errno != 0 {
		rest()
		return k.pager // that process has exited, so the loop calls start again
	}
	if pid == 0 {
		k.execPager()
	}
	fd, _, errno := unix.RawSyscall6(unix.SYS_PIDFD_OPEN, pid, 0, 0, 0, 0, 0)
	if errno != 0 {
		exit(1)
	}
	return int32(fd)
}

// execPager executes the pager in the child. Exec unshares the descriptor table and must not close any descriptor, so
// close-on-exec is cleared first. Signals are unblocked again; none is pending.
//
//go:norace
//go:nosplit
func (k *watchdog) execPager() {
	for fd := uintptr(3); fd < maxDescriptors; fd++ {
		_, _, _ = unix.RawSyscall6(unix.SYS_FCNTL, fd, unix.F_SETFD, 0, 0, 0, 0)
	}
	none := uint64(0)
	_, _, _ = unix.RawSyscall6(unix.SYS_RT_SIGPROCMASK, unix.SIG_SETMASK, uintptr(unsafe.Pointer(&none)), 0, 8, 0, 0)
	_, _, _ = unix.RawSyscall6(unix.SYS_EXECVE, uintptr(unsafe.Pointer(k.path)), uintptr(unsafe.Pointer(k.args)), uintptr(unsafe.Pointer(k.env)), 0, 0, 0)
	exit(1)
}

// ended waits briefly for a process to exit and reports whether it did.
//
//go:norace
//go:nosplit
func ended(process int32) bool {
	polled := unix.PollFd{Fd: process, Events: unix.POLLIN}
	moment := unix.Timespec{Nsec: 20e6}
	n, _, errno := unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&polled)), 1, uintptr(unsafe.Pointer(&moment)), 0, 0, 0)
	return errno == 0 && n > 0
}

//go:norace
//go:nosplit
func rest() {
	pause := unix.Timespec{Nsec: slowStart - 1}
	_, _, _ = unix.RawSyscall6(unix.SYS_NANOSLEEP, uintptr(unsafe.Pointer(&pause)), 0, 0, 0, 0, 0)
}

//go:norace
//go:nosplit
func exit(code uintptr) {
	for {
		_, _, _ = unix.RawSyscall6(unix.SYS_EXIT_GROUP, code, 0, 0, 0, 0, 0)
	}
}

// activateWatchdog activates the watchdog with the given number.
func activateWatchdog(s *shared, number uint32) { atomic.StoreUint32(&s.Charge, number) }
