package memory

import (
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/waits"
)

const (
	syscallInstruction   = 0xd4000001 // SVC #0
	syscallSize          = 4
	instructionAlignment = 4
)

//go:nosplit
//go:norace
func programCounter(r *unix.PtraceRegs) uint64 { return r.Pc }

//go:nosplit
//go:norace
func setCall(r *unix.PtraceRegs, instruction, number, argument uint64) {
	const branchType = 3 << 10 // after an indirect branch, the next instruction must be a landing pad
	r.Pc, r.Regs[8], r.Regs[0], r.Pstate = instruction, number, argument, r.Pstate&^branchType
}

//go:nosplit
//go:norace
func callResult(r *unix.PtraceRegs) int64 { return int64(r.Regs[0]) }

// extra is what an injected call would destroy, besides the general registers.
type extra struct {
	inCall  bool
	regset  struct{ base, size uintptr } // of vectors; its size is 0 without SVE
	vectors [9 << 10]byte                // enough for the longest, of 2048 bits
}

// save reads the SVE registers, which every system call discards. It reports false if the thread uses SME.
//
//go:nosplit
//go:norace
func save(v *victim, s *scratch) bool {
	const hasRegisters = 1 // SVE_PT_REGS_SVE in the flags of struct user_sve_header
	e := &s.extra
	e.inCall = s.thread.AtCall()
	e.regset.base, e.regset.size = uintptr(unsafe.Pointer(&e.vectors)), uintptr(len(e.vectors))
	if ptrace(unix.PTRACE_GETREGSET, v.thread, unix.NT_ARM_SSVE, unsafe.Pointer(&e.regset)) == 0 && e.vectors[12]&hasRegisters != 0 {
		return false
	}
	e.regset.size = uintptr(len(e.vectors))
	if ptrace(unix.PTRACE_GETREGSET, v.thread, unix.NT_ARM_SVE, unsafe.Pointer(&e.regset)) != 0 || e.vectors[12]&hasRegisters == 0 {
		e.regset.size = 0
	}
	return true
}

//go:nosplit
//go:norace
func putBack(v *victim, s *scratch) {
	if s.extra.regset.size > 0 {
		ptrace(unix.PTRACE_SETREGSET, v.thread, unix.NT_ARM_SVE, unsafe.Pointer(&s.extra.regset))
	}
}

// leaveCall finds out how the kernel would continue the thread's call: only the call that it then enters tells whether that is
// restart_syscall(2). getpid runs in its place.
//
//go:nosplit
//go:norace
func leaveCall(v *victim, s *scratch) bool {
	if !s.extra.inCall {
		return true
	}
	if !proceed(v, s, unix.PTRACE_SYSCALL, stopSyscall) || s.thread.Load() != 0 || s.thread.Divert(unix.SYS_GETPID) != 0 {
		return false
	}
	s.saved.Regs[8] = s.thread.Regs.Regs[8]
	return proceed(v, s, unix.PTRACE_SYSCALL, stopSyscall)
}

// reenterCall lets the thread leave the kernel as from its interrupted call, so that a signal can still end that. The kernel
// restores the first argument from the last call that it has seen.
//
//go:nosplit
//go:norace
func reenterCall(v *victim, s *scratch) {
	if !s.extra.inCall {
		return
	}
	if _, ok := inject(v, s, unix.SYS_GETPID, s.saved.Regs[0]); ok {
		s.thread.Regs = s.saved
		s.thread.Regs.Pc += syscallSize
		s.thread.Regs.Regs[0] = waits.Interruption(s.saved.Regs[8], s.saved.Regs[1])
		_ = s.thread.Store() // fails only if the thread was killed
	}
}
