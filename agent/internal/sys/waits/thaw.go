package waits

import (
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// stopTimeout limits the wait for thawed threads to stop. It is reached only if one waits for a disk, or an enclosing cgroup is frozen too.
const stopTimeout = time.Second

// Thaw calls thaw, and makes those of the frozen threads that the freezer has interrupted repeat their calls; see [Thread.Repeat]. A
// thread that can't be traced keeps its EINTR. If this process dies meanwhile, the kernel releases the threads unharmed.
func Thaw(threads []int, thaw func() error) error {
	threads = slices.DeleteFunc(slices.Clone(threads), func(tid int) bool { return !mayBeInterrupted(tid) })
	if len(threads) == 0 {
		return thaw()
	}
	thaw = sync.OnceValue(thaw)
	defer time.AfterFunc(stopTimeout, func() { _ = thaw() }).Stop() // in case attaching waits for the thaw after all
	done := make(chan error, 1)
	go trace(threads, thaw, done)
	return <-done
}

// mayBeInterrupted includes the threads of an incomplete freeze that have been woken, but have not had a CPU since.
func mayBeInterrupted(tid int) bool {
	line := callLine(tid)
	c, blocked := parseCall(line)
	suspect := blocked && (endless(c.number, c.args[2], c.args[3], c.args[4]) || onSocket(c.number)) || forgetsCalls && strings.HasPrefix(line, outsideCall)
	return line == running || suspect && !stoppedBySignal(tid)
}

// stoppedBySignal reports whether a frozen thread is also in a group stop. Attaching to it would wait until cgroup v1 thaws it.
// The freezer hides the state T, so only the kernel function that the thread sleeps in tells.
func stoppedBySignal(tid int) bool {
	function, _ := os.ReadFile("/proc/" + strconv.Itoa(tid) + "/wchan")
	return string(function) == "do_signal_stop"
}

// trace is the tracer. The freezer of cgroup v1 lets a thread stop for it only after the thaw.
func trace(threads []int, thaw func() error, done chan<- error) {
	runtime.LockOSThread()
	if unix.Gettid() == unix.Getpid() { // the main thread never exits, so it could not give up its tracees
		inner := make(chan error, 1)
		go trace(threads, thaw, inner)
		done <- <-inner
		runtime.UnlockOSThread()
		return
	}
	threads = slices.DeleteFunc(threads, func(tid int) bool { return unix.PtraceSeize(tid) != nil })
	for _, tid := range threads {
		_ = unix.PtraceInterrupt(tid) // fails only if the thread was killed
	}
	err := thaw()
	pause := unix.NsecToTimespec((50 * time.Microsecond).Nanoseconds())
	for deadline := time.Now().Add(stopTimeout); err == nil && time.Now().Before(deadline); {
		if threads = slices.DeleteFunc(threads, release); len(threads) == 0 {
			runtime.UnlockOSThread()
			break
		}
		if !slices.ContainsFunc(threads, alive) {
			break
		}
		_ = unix.Nanosleep(&pause, nil)
	}
	done <- err // if this thread is still locked it exits, which detaches the rest
}

// alive reports whether a traced thread can still stop. It leaves an exit status to the thread's parent.
func alive(tid int) bool {
	const trapped = 4 // CLD_TRAPPED, which a tracer gets without asking
	var info unix.Siginfo
	err := unix.Waitid(unix.P_PID, tid, &info, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT|unix.WALL, nil)
	return err == nil && (info.Signo == 0 || info.Code == trapped)
}

// release detaches from a thread if it has stopped, and reports whether it did.
func release(tid int) bool {
	var info unix.Siginfo
	if _, _, errno := unix.Syscall6(unix.SYS_PTRACE, unix.PTRACE_GETSIGINFO, uintptr(tid), 0, uintptr(unsafe.Pointer(&info)), 0, 0); errno != 0 {
		return false
	}
	if t := (&Thread{ID: int64(tid)}); t.Load() == 0 {
		t.Repeat()
	}
	var signal int32
	if info.Code>>8 != unix.PTRACE_EVENT_STOP { // a signal came first, and must still be delivered
		signal = info.Signo
	}
	_, _, errno := unix.Syscall6(unix.SYS_PTRACE, unix.PTRACE_DETACH, uintptr(tid), 0, uintptr(signal), 0, 0)
	return errno == 0
}
