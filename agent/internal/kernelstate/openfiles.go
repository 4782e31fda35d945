package kernelstate

import (
	"bufio"
	"fmt"
	"io"
	"slices"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"

	"github.com/drover-mesh/drover/agent/bpf"
)

// OpenFile identifies the result of one call of open(2), while anything refers to it. It is a kernel address: never show or store it.
type OpenFile uint64

// OpenFiles says which open file each mapping and descriptor of a process refers to. kcmp(2) can compare only descriptors.
type OpenFiles struct {
	ByAddress    map[uint64]OpenFile
	ByDescriptor map[uint64]OpenFile
}

// OpenFiles returns those of a process.
func (r *Reader) OpenFiles(pid int) (all OpenFiles, err error) {
	if all.ByAddress, err = collectOpenFiles(r.mappings, pid); err == nil {
		all.ByDescriptor, err = collectOpenFiles(r.descriptors, pid)
	}
	if err != nil {
		return all, fmt.Errorf("reading the open files of process %d: %w", pid, err)
	}
	return all, nil
}

func collectOpenFiles(program *ebpf.Program, pid int) (map[uint64]OpenFile, error) {
	output, err := bpf.IterateThread(program, pid)
	if err != nil {
		return nil, err
	}
	defer output.Close()
	return parseOpenFiles(output)
}

func parseOpenFiles(r io.Reader) (map[uint64]OpenFile, error) {
	all := map[uint64]OpenFile{}
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		var key uint64
		var file OpenFile
		if _, err := fmt.Sscan(lines.Text(), &key, &file); err != nil {
			return nil, err
		}
		if _, repeated := all[key]; repeated { // some kernels restart the iteration over mappings endlessly
			break
		}
		all[key] = file
	}
	return all, lines.Err()
}

// mappingsProgram prints the address and the open file of each mapping. The kernel calls it with a struct bpf_iter__task_vma.
func mappingsProgram(k *bpf.Kernel) asm.Instructions {
	const vmaAt, vma = 16, asm.R7
	return slices.Concat(
		asm.Instructions{asm.Mov.Reg(context, asm.R1), asm.LoadMem(vma, context, vmaAt, asm.DWord), asm.JEq.Imm(vma, 0, "end")},
		fetch(k, 0, vma, "vm_area_struct.vm_start"),
		fetch(k, 1, vma, "vm_area_struct.vm_file"),
		printAndEnd("%lu", "%lu"),
	)
}

// descriptorsProgram prints the number and the open file of each descriptor. The kernel calls it with a struct bpf_iter__task_file.
func descriptorsProgram() asm.Instructions {
	const fdAt, fileAt = 16, 24
	return append(asm.Instructions{
		asm.Mov.Reg(context, asm.R1),
		asm.LoadMem(asm.R0, context, fileAt, asm.DWord), asm.JEq.Imm(asm.R0, 0, "end"), store(1, asm.R0),
		asm.LoadMem(asm.R0, context, fdAt, asm.Word), store(0, asm.R0),
	}, printAndEnd("%lu", "%lu")...)
}
