package vmflags

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"unsafe"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"

	"github.com/drover-mesh/drover/agent/bpf"
)

// mapping is the record that the program writes for each mapping.
type mapping struct{ start, end, flags uint64 }

const mappingSize = int(unsafe.Sizeof(mapping{}))

// load loads a program that the kernel calls for each mapping of a task: Documentation/bpf/bpf_iterators.rst. It is given a struct
// bpf_iter__task_vma (kernel/bpf/task_iter.c).
func load() (*ebpf.Program, error) {
	var k bpf.Kernel
	const meta, vma, seq = 0, 16, 0 // offsets in bpf_iter__task_vma and bpf_iter_meta
	code := asm.Instructions{
		asm.LoadMem(asm.R2, asm.R1, vma, asm.DWord),
		asm.JEq.Imm(asm.R2, 0, "end"), // after the last mapping
	}
	for i, field := range []string{"vm_start", "vm_end", "vm_flags"} {
		code = append(code, k.Read(asm.R3, asm.R2, "vm_area_struct."+field)...)
		code = append(code, asm.StoreMem(asm.RFP, int16(8*i-mappingSize), asm.R3, asm.DWord))
	}
	code = append(code,
		asm.LoadMem(asm.R1, asm.R1, meta, asm.DWord),
		asm.LoadMem(asm.R1, asm.R1, seq, asm.DWord),
		asm.Mov.Reg(asm.R2, asm.RFP),
		asm.Add.Imm(asm.R2, -int32(mappingSize)),
		asm.Mov.Imm(asm.R3, int32(mappingSize)),
		asm.FnSeqWrite.Call(),
		asm.Mov.Imm(asm.R0, 0).WithSymbol("end"),
		asm.Return(),
	)
	return k.Load("vmflags", ebpf.AttachTraceIter, "task_vma", code)
}

// list runs the program over the mappings of a process.
func (r *Reader) list(pid int) ([]mapping, error) {
	f, err := bpf.IterateThread(r.program, pid)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var all []mapping
	var b [mappingSize]byte
	for written, last := bufio.NewReader(f), uint64(0); ; {
		_, err := io.ReadFull(written, b[:])
		if err != nil && (!errors.Is(err, io.EOF) || len(all) == 0) {
			return nil, err
		}
		m := mapping{binary.NativeEndian.Uint64(b[:]), binary.NativeEndian.Uint64(b[8:]), binary.NativeEndian.Uint64(b[16:]) &^ r.ignored}
		if err != nil || m.end <= last { // some kernels restart the iteration endlessly
			return all, nil
		}
		all, last = append(all, m), m.end
	}
}
