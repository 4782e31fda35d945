package kernelstate

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"

	"github.com/drover-mesh/drover/agent/bpf"
)

// Reader holds the BPF programs. It is safe for concurrent use.
type Reader struct{ threads, files, mappings, descriptors *ebpf.Program }

// Open needs root and Linux 6.1 with BTF. The caller closes the Reader.
func Open() (_ *Reader, err error) {
	var k bpf.Kernel
	k.Field("bpf_iter_aux_info.task") // older kernels can't iterate over one process
	r := &Reader{}
	for _, p := range []struct {
		into           **ebpf.Program
		name, iterator string
		code           asm.Instructions
	}{
		{&r.threads, "deadlines", "task", deadlinesProgram(&k)},
		{&r.files, "sockets", "task_file", socketsProgram(&k)},
		{&r.mappings, "mappings", "task_vma", mappingsProgram(&k)},
		{&r.descriptors, "descriptors", "task_file", descriptorsProgram()},
	} {
		if *p.into, err = k.Load(p.name, ebpf.AttachTraceIter, p.iterator, p.code); err != nil {
			return nil, errors.Join(fmt.Errorf("preparing to read the %s of processes: %w", p.name, err), r.Close())
		}
	}
	return r, nil
}

// Close unloads the programs.
func (r *Reader) Close() error {
	return errors.Join(r.threads.Close(), r.files.Close(), r.mappings.Close(), r.descriptors.Close())
}

// collect runs a program over a process, and parses each line that it prints.
func collect[T any](program *ebpf.Program, pid int, parse func(line string) (T, error)) ([]T, error) {
	output, err := bpf.IterateProcess(program, pid)
	if err != nil {
		return nil, err
	}
	defer output.Close()
	return parseLines(output, parse)
}

func parseLines[T any](r io.Reader, parse func(line string) (T, error)) (all []T, err error) {
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		one, err := parse(lines.Text())
		if err != nil {
			return nil, fmt.Errorf("reading %q: %w", lines.Text(), err)
		}
		all = append(all, one)
	}
	return all, lines.Err()
}

// A program keeps its context in R6 and the values that it will print on its stack. It ends at the label "end".
const (
	context   = asm.R6
	maxValues = 12 // MAX_BPRINTF_VARARGS
)

func valueAt(value int) int16 { return int16(8 * (value - maxValues)) }

func load(to asm.Register, value int) asm.Instruction {
	return asm.LoadMem(to, asm.RFP, valueAt(value), asm.DWord)
}

func store(value int, from asm.Register) asm.Instruction {
	return asm.StoreMem(asm.RFP, valueAt(value), from, asm.DWord)
}

// fetch copies a field of the structure that a register points to into a value. Unlike a load it also works for the members
// of a union, and for a structure that the pointer's type is only the start of.
func fetch(k *bpf.Kernel, value int, from asm.Register, field string) asm.Instructions {
	offset, size := k.Field(field)
	return asm.Instructions{
		asm.Mov.Reg(asm.R3, from), asm.Add.Imm(asm.R3, int32(offset)),
		asm.Mov.Imm(asm.R2, 0), store(value, asm.R2),
		asm.Mov.Reg(asm.R1, asm.RFP), asm.Add.Imm(asm.R1, int32(valueAt(value))),
		asm.Mov.Imm(asm.R2, int32(size.Sizeof())),
		asm.FnProbeReadKernel.Call(),
	}
}

// printAndEnd prints the first values as a line, with one verb for each.
func printAndEnd(verbs ...string) (code asm.Instructions) {
	var format []byte
	for _, verb := range verbs {
		format = append(append(format, verb...), ' ')
	}
	format = append(format, '\n')
	format = append(format, make([]byte, 8-len(format)%8)...)
	formatAt := valueAt(0) - int16(len(format))
	for i := 0; i < len(format); i += 4 {
		code = append(code, asm.StoreImm(asm.RFP, formatAt+int16(i), int64(binary.NativeEndian.Uint32(format[i:])), asm.Word))
	}
	const meta, seq = 0, 0 // offsets in the context and in bpf_iter_meta
	return slices.Concat(code, asm.Instructions{
		asm.LoadMem(asm.R1, context, meta, asm.DWord), asm.LoadMem(asm.R1, asm.R1, seq, asm.DWord),
		asm.Mov.Reg(asm.R2, asm.RFP), asm.Add.Imm(asm.R2, int32(formatAt)), asm.Mov.Imm(asm.R3, int32(len(format))),
		asm.Mov.Reg(asm.R4, asm.RFP), asm.Add.Imm(asm.R4, int32(valueAt(0))), asm.Mov.Imm(asm.R5, int32(8*len(verbs))),
		asm.FnSeqPrintf.Call(),
		asm.Mov.Imm(asm.R0, 0).WithSymbol("end"),
		asm.Return(),
	})
}
