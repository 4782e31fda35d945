package waits

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The kernel of arm64 decides about an interrupted call before the thread stops, and then forgets that there was one (do_signal in
// arch/arm64/kernel/signal.c). A call that will be repeated is already rewound to its instruction. One that has failed with EINTR has
// lost its first argument, which shares a register with the result.

const (
	// There are only ppoll and epoll_pwait.
	sysPoll, sysEpollWait = 1<<64 - 2, 1<<64 - 3
	// forgetsCalls means that /proc doesn't show which call a frozen thread was in.
	forgetsCalls = true

	svc     = 0xd4000001 // the instruction that makes a system call
	svcSize = 4
)

type buffers struct {
	word, mask   uint64
	number       int32
	signal, fake unix.Siginfo
	peek         struct {
		offset       uint64
		flags, count uint32
	}
	call struct { // struct ptrace_syscall_info
		_    [4]uint64
		args [6]uint64
		_    uint64
	}
	path [40]byte
	fs   unix.Statfs_t
}

// AtCall reports whether the thread's next instruction makes a system call.
//
//go:nosplit
//go:norace
func (t *Thread) AtCall() bool { return t.isCall(t.Regs.Pc) }

//go:nosplit
//go:norace
func (t *Thread) isCall(address uint64) bool {
	return t.ptrace(unix.PTRACE_PEEKTEXT, uintptr(address), unsafe.Pointer(&t.buffers.word)) == 0 && uint32(t.buffers.word) == svc
}

// Divert makes a thread that has stopped at the entry of a call make another one instead.
//
//go:nosplit
//go:norace
func (t *Thread) Divert(number int32) unix.Errno {
	t.buffers.number = number
	return t.regset(unix.PTRACE_SETREGSET, unix.NT_ARM_SYSTEM_CALL, unsafe.Pointer(&t.buffers.number), unsafe.Sizeof(number))
}

// Interruption returns the result with which the kernel interrupts a call that has this second argument. It decides whether a
// signal handler ends the call. configs/criu/waits.patch has a table like this.
//
//go:nosplit
//go:norace
func Interruption(number, second uint64) uint64 {
	const restartIfAsked, restartAlways, restartFromBlock = 512, 513, 516 // see restartUnlessHandled
	const futexOperation, futexWait, futexWaitBitset = 0x7f, 0, 9
	switch number {
	case unix.SYS_FUTEX:
		if second&futexOperation == futexWait || second&futexOperation == futexWaitBitset {
			return 1<<64 - restartIfAsked
		}
	case unix.SYS_RESTART_SYSCALL:
		return 1<<64 - restartFromBlock
	case unix.SYS_PPOLL, unix.SYS_PSELECT6, unix.SYS_RT_SIGSUSPEND, unix.SYS_CLOCK_NANOSLEEP, unix.SYS_MSGRCV, unix.SYS_MSGSND,
		unix.SYS_IO_PGETEVENTS, unix.SYS_EPOLL_PWAIT, unix.SYS_EPOLL_PWAIT2, unix.SYS_RT_SIGTIMEDWAIT, unix.SYS_IO_GETEVENTS,
		unix.SYS_SEMOP, unix.SYS_SEMTIMEDOP:
		return 1<<64 - restartUnlessHandled
	case unix.SYS_WAIT4, unix.SYS_WAITID, unix.SYS_FLOCK, unix.SYS_FCNTL, unix.SYS_IOCTL, unix.SYS_OPENAT, unix.SYS_MQ_TIMEDRECEIVE,
		unix.SYS_MQ_TIMEDSEND:
		return 1<<64 - restartIfAsked
	}
	if onSocket(number) {
		return 1<<64 - restartIfAsked
	}
	return 1<<64 - restartAlways
}

//go:nosplit
//go:norace
func (t *Thread) repeat() {
	r := &t.Regs
	number := r.Regs[8]
	if -r.Regs[0] != uint64(unix.EINTR) || !endless(number, r.Regs[2], r.Regs[3], r.Regs[4]) && !onSocket(number) || !t.isCall(r.Pc-svcSize) {
		return
	}
	if !t.recoverArguments() || !t.plausible(number, t.buffers.call.args[0]) || t.signalled() {
		return
	}
	r.Pc, r.Regs[0] = r.Pc-svcSize, t.buffers.call.args[0]
	if t.Store() == 0 { // epoll_pwait has a mask of its own, which must not apply before the call
		_ = t.ptrace(unix.PTRACE_SETSIGMASK, unsafe.Sizeof(t.buffers.mask), unsafe.Pointer(&t.buffers.mask)) // fails only if the thread was killed
	}
}

// recoverArguments reads the kernel's copy of the last call's arguments. It shows them only for a stop at a call or by seccomp,
// so the stop is disguised as the latter (ptrace_get_syscall_info in kernel/ptrace.c).
//
//go:nosplit
//go:norace
func (t *Thread) recoverArguments() bool {
	b := &t.buffers
	if t.ptrace(unix.PTRACE_GETSIGINFO, 0, unsafe.Pointer(&b.signal)) != 0 || b.signal.Code>>8 != unix.PTRACE_EVENT_STOP {
		return false
	}
	b.fake.Signo, b.fake.Code = int32(unix.SIGTRAP), unix.PTRACE_EVENT_SECCOMP<<8|int32(unix.SIGTRAP)
	ok := t.ptrace(unix.PTRACE_SETSIGINFO, 0, unsafe.Pointer(&b.fake)) == 0 &&
		t.ptrace(unix.PTRACE_GET_SYSCALL_INFO, unsafe.Sizeof(b.call), unsafe.Pointer(&b.call)) == 0
	return t.ptrace(unix.PTRACE_SETSIGINFO, 0, unsafe.Pointer(&b.signal)) == 0 && ok
}

// plausible reports whether a call can have that first argument. If a signal handler has just returned, the EINTR is real, and
// the kernel's copy is from sigreturn.
//
//go:nosplit
//go:norace
func (t *Thread) plausible(number, first uint64) bool {
	const lowestPointer = 4096
	switch number {
	case unix.SYS_SEMOP, unix.SYS_SEMTIMEDOP:
		return true
	case unix.SYS_RT_SIGTIMEDWAIT, unix.SYS_IO_GETEVENTS:
		return first >= lowestPointer
	}
	b := &t.buffers
	end := b.putNumber(b.putText(b.putNumber(b.putText(0, "/proc/"), uint32(t.ID)), "/fd/"), uint32(first))
	b.putText(end, "\x00")
	if _, _, errno := syscall.RawSyscall(unix.SYS_STATFS, uintptr(unsafe.Pointer(&b.path)), uintptr(unsafe.Pointer(&b.fs)), 0); errno != 0 {
		return false
	}
	if !onSocket(number) {
		return b.fs.Type == unix.ANON_INODE_FS_MAGIC
	}
	return b.fs.Type == unix.SOCKFS_MAGIC || number == unix.SYS_SPLICE && b.fs.Type == unix.PIPEFS_MAGIC
}

//go:nosplit
//go:norace
func (b *buffers) putText(at int, text string) int {
	for i := range len(text) {
		b.path[at+i] = text[i]
	}
	return at + len(text)
}

//go:nosplit
//go:norace
func (b *buffers) putNumber(at int, n uint32) int {
	unit := uint32(1)
	for n/unit >= 10 {
		unit *= 10
	}
	for ; unit > 0; unit, at = unit/10, at+1 {
		b.path[at] = '0' + byte(n/unit%10)
	}
	return at
}

// signalled reports whether a signal waits that the thread does not block. It would have interrupted the call too.
//
//go:nosplit
//go:norace
func (t *Thread) signalled() bool {
	const most = 64 // more are queued only for a thread that blocks them
	b := &t.buffers
	if t.ptrace(unix.PTRACE_GETSIGMASK, unsafe.Sizeof(b.mask), unsafe.Pointer(&b.mask)) != 0 {
		return true
	}
	b.peek.count = 1
	for b.peek.flags = 0; b.peek.flags <= unix.PTRACE_PEEKSIGINFO_SHARED; b.peek.flags++ {
		for b.peek.offset = 0; b.peek.offset < most; b.peek.offset++ {
			b.fake.Signo = 0
			if t.ptrace(unix.PTRACE_PEEKSIGINFO, uintptr(unsafe.Pointer(&b.peek)), unsafe.Pointer(&b.fake)) != 0 || b.fake.Signo == 0 {
				break
			}
			if b.mask>>uint32(b.fake.Signo-1)&1 == 0 {
				return true
			}
		}
	}
	return false
}
