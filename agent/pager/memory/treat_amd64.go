package memory

import "golang.org/x/sys/unix"

const (
	syscallInstruction   = 0x050f // SYSCALL
	syscallSize          = 2
	instructionAlignment = 1
)

//go:nosplit
//go:norace
func programCounter(r *unix.PtraceRegs) uint64 { return r.Rip }

//go:nosplit
//go:norace
func setCall(r *unix.PtraceRegs, instruction, number, argument uint64) {
	r.Rip, r.Rax, r.Orig_rax, r.Rdi = instruction, number, ^uint64(0), argument
}

//go:nosplit
//go:norace
func callResult(r *unix.PtraceRegs) int64 { return int64(r.Rax) }

// The general registers hold all that a system call changes, so the other steps of arm64 do nothing here.

type extra struct{}

//go:nosplit
//go:norace
func save(*victim, *scratch) bool { return true }

//go:nosplit
//go:norace
func leaveCall(*victim, *scratch) bool { return true }

//go:nosplit
//go:norace
func reenterCall(*victim, *scratch) {}

//go:nosplit
//go:norace
func putBack(*victim, *scratch) {}
