package waits

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Thread is a thread that the caller has stopped with ptrace(2). Its methods may be called in a forked child that has no Go
// runtime, so it holds every buffer that they need.
type Thread struct {
	ID   int64
	Regs unix.PtraceRegs

	iovec   unix.Iovec
	buffers buffers //nolint:unused // only arm64 needs any
}

// ptrace uses package syscall, because package unix needs more stack than is left.
//
//go:nosplit
//go:norace
func (t *Thread) ptrace(request int, address uintptr, data unsafe.Pointer) unix.Errno {
	_, _, errno := syscall.RawSyscall6(unix.SYS_PTRACE, uintptr(request), uintptr(t.ID), address, uintptr(data), 0, 0)
	return errno
}

//go:nosplit
//go:norace
func (t *Thread) regset(request int, kind uintptr, data unsafe.Pointer, size uintptr) unix.Errno {
	t.iovec.Len = uint64(size)
	*(*uintptr)(unsafe.Pointer(&t.iovec.Base)) = uintptr(data) // no write barrier; the data is part of t
	return t.ptrace(request, kind, unsafe.Pointer(&t.iovec))
}

// Load reads the thread's registers into Regs. It returns EOPNOTSUPP for a 32-bit program, which has fewer.
//
//go:nosplit
//go:norace
func (t *Thread) Load() unix.Errno {
	errno := t.regset(unix.PTRACE_GETREGSET, unix.NT_PRSTATUS, unsafe.Pointer(&t.Regs), unsafe.Sizeof(t.Regs))
	if errno == 0 && t.iovec.Len != uint64(unsafe.Sizeof(t.Regs)) {
		return unix.EOPNOTSUPP
	}
	return errno
}

// Store gives the thread the registers in Regs.
//
//go:nosplit
//go:norace
func (t *Thread) Store() unix.Errno {
	return t.regset(unix.PTRACE_SETREGSET, unix.NT_PRSTATUS, unsafe.Pointer(&t.Regs), unsafe.Sizeof(t.Regs))
}

// Repeat makes the thread repeat a call that the stop has ended with EINTR, and updates Regs. The kernel does not say how much of
// a timeout was left, so a call with one keeps its EINTR: if it started again at every checkpoint, it might never end. Sockets are
// the exception, because a program that retries starts their timeout again too.
//
//go:nosplit
//go:norace
func (t *Thread) Repeat() { t.repeat() }
