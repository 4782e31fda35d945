// Package landlock finds processes that Landlock restricts. No system call reads the rules back, so a move loses them, and
// nothing in /proc shows that they exist.
package landlock

import (
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"unsafe"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/bpf"
)

// Each security module keeps its part of a thread's credentials in one shared block. blockSize covers all modules.
const (
	blockSize   = 128
	pointerSize = 8
)

// Detector reads the kernel's credentials of threads. It is safe for concurrent use.
type Detector struct {
	program *ebpf.Program
	at      int // offset of Landlock's pointer in the block; it depends on which other modules are active
}

// Open needs root and Linux 6.1 with BTF. It returns [errors.ErrUnsupported] if the kernel has no Landlock. The caller closes
// the result.
func Open() (*Detector, error) {
	attributes := unix.LandlockRulesetAttr{Handled_access_fs: unix.LANDLOCK_ACCESS_FS_MAKE_BLOCK}
	ruleset, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, uintptr(unsafe.Pointer(&attributes)), unsafe.Sizeof(attributes), 0)
	if errno != 0 { // ENOSYS and EOPNOTSUPP match errors.ErrUnsupported
		return nil, os.NewSyscallError("landlock_create_ruleset", errno)
	}
	defer unix.Close(int(ruleset))
	program, err := load()
	if err != nil {
		return nil, err
	}
	d, done := &Detector{program: program}, make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the restricted thread exits
		done <- d.calibrate(ruleset)
	}()
	if err := <-done; err != nil {
		return nil, errors.Join(fmt.Errorf("finding Landlock's part of the credentials: %w", err), d.Close())
	}
	return d, nil
}

// calibrate restricts the calling thread, and notes which pointer that sets.
func (d *Detector) calibrate(ruleset uintptr) error {
	before, err := d.block(unix.Gettid())
	if err != nil {
		return err
	}
	if _, _, errno := unix.Syscall(unix.SYS_LANDLOCK_RESTRICT_SELF, ruleset, 0, 0); errno != 0 {
		return os.NewSyscallError("landlock_restrict_self", errno)
	}
	after, err := d.block(unix.Gettid())
	if err != nil {
		return err
	}
	for d.at = 0; d.at < blockSize; d.at += pointerSize {
		if !d.isSet(before) && d.isSet(after) {
			return nil
		}
	}
	return errors.New("no pointer was set")
}

// Close unloads the BPF program.
func (d *Detector) Close() error { return d.program.Close() }

// Restricted reports whether Landlock restricts a thread. It is false for a thread that has exited.
func (d *Detector) Restricted(tid int) bool {
	block, err := d.block(tid)
	return err == nil && d.isSet(block)
}

func (d *Detector) isSet(block []byte) bool {
	return slices.Max(block[d.at:d.at+pointerSize]) != 0
}

func (d *Detector) block(tid int) ([]byte, error) {
	output, err := bpf.IterateThread(d.program, tid)
	if err != nil {
		return nil, err
	}
	defer output.Close()
	block, err := io.ReadAll(io.LimitReader(output, blockSize+1))
	if err == nil && len(block) != blockSize { // before Linux 6.1 the iterator visits every thread
		err = fmt.Errorf("got %d bytes for thread %d instead of %d", len(block), tid, blockSize)
	}
	return block, err
}

// load loads a program that the kernel calls with a struct bpf_iter__task. It writes the thread's block.
func load() (*ebpf.Program, error) {
	var k bpf.Kernel
	const meta, task, seq = 0, 8, 0 // offsets in bpf_iter__task and bpf_iter_meta
	return k.Load("landlock", ebpf.AttachTraceIter, "task", slices.Concat(
		asm.Instructions{asm.Mov.Reg(asm.R6, asm.R1), asm.LoadMem(asm.R3, asm.R6, task, asm.DWord), asm.JEq.Imm(asm.R3, 0, "end")},
		k.Read(asm.R3, asm.R3, "task_struct.real_cred", "cred.security"),
		asm.Instructions{
			asm.Mov.Reg(asm.R1, asm.RFP), asm.Add.Imm(asm.R1, -blockSize), asm.Mov.Imm(asm.R2, blockSize),
			asm.FnProbeReadKernel.Call(),
			asm.LoadMem(asm.R1, asm.R6, meta, asm.DWord), asm.LoadMem(asm.R1, asm.R1, seq, asm.DWord),
			asm.Mov.Reg(asm.R2, asm.RFP), asm.Add.Imm(asm.R2, -blockSize), asm.Mov.Imm(asm.R3, blockSize),
			asm.FnSeqWrite.Call(),
			asm.Mov.Imm(asm.R0, 0).WithSymbol("end"),
			asm.Return(),
		},
	))
}
