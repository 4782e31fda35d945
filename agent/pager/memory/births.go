package memory

import (
	"fmt"
	"os"
	"syscall"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/link"
	"golang.org/x/sys/unix"
)

// births counts the processes and threads created in a PID namespace since it was opened.
//
// The kernel calls sched_process_fork after the new task has joined its parent's cgroup and before it runs (kernel_clone in
// kernel/fork.c). A task that is neither counted nor listed in the cgroup has therefore not run yet.
type births struct {
	count *ebpf.Map
	at    link.Link
	seen  uint64
}

// openBirths starts counting in the PID namespace of a process.
func openBirths(pid int) (*births, error) {
	info, err := os.Stat(fmt.Sprintf("/proc/%d/ns/pid", pid))
	if err != nil {
		return nil, err
	}
	b := &births{}
	if err := b.open(info.Sys().(*syscall.Stat_t)); err != nil {
		b.close()
		return nil, fmt.Errorf("counting new processes: %w", err)
	}
	return b, nil
}

func (b *births) open(namespace *syscall.Stat_t) (err error) {
	b.count, err = ebpf.NewMap(&ebpf.MapSpec{Name: "births", Type: ebpf.Array, KeySize: 4, ValueSize: 8, MaxEntries: 1})
	if err != nil {
		return err
	}
	const minorBits = 20 // of the kernel's own dev_t: include/linux/kdev_t.h
	device := int64(unix.Major(namespace.Dev))<<minorBits | int64(unix.Minor(namespace.Dev))
	program, err := ebpf.NewProgram(&ebpf.ProgramSpec{Name: "births", Type: ebpf.RawTracepoint, Instructions: asm.Instructions{
		// if the parent isn't in the namespace: return
		asm.LoadImm(asm.R1, device, asm.DWord),
		asm.LoadImm(asm.R2, int64(namespace.Ino), asm.DWord),
		asm.Mov.Reg(asm.R3, asm.RFP),
		asm.Add.Imm(asm.R3, -8),
		asm.Mov.Imm(asm.R4, 8),
		asm.FnGetNsCurrentPidTgid.Call(),
		asm.JNE.Imm(asm.R0, 0, "end"),
		// count++
		asm.LoadMapValue(asm.R1, b.count.FD(), 0),
		asm.Mov.Imm(asm.R2, 1),
		asm.AddAtomic.Mem(asm.R1, asm.R2, asm.DWord, 0),
		asm.Mov.Imm(asm.R0, 0).WithSymbol("end"),
		asm.Return(),
	}})
	if err != nil {
		return err
	}
	defer program.Close()
	b.at, err = link.AttachRawTracepoint(link.RawTracepointOptions{Name: "sched_process_fork", Program: program})
	return err
}

// soFar returns the current count.
func (b *births) soFar() (n uint64, err error) {
	err = b.count.Lookup(uint32(0), &n)
	return n, err
}

// close stops counting. Errors are ignored, because the kernel also stops once the descriptors are closed.
func (b *births) close() {
	if b.at != nil {
		_ = b.at.Close()
	}
	_ = b.count.Close() // safe on nil
}
