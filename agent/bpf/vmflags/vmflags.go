// Package vmflags tells the flags of a process's mappings in a time that doesn't grow with its memory. CRIU has them from /proc/PID/smaps
// otherwise, for which the kernel looks at every page: 12 ms a GiB in each process that maps it, while the pod stands still.
package vmflags

import (
	"errors"
	"fmt"
	"math/bits"
	"strconv"

	"github.com/cilium/ebpf"
)

// ErrUnknown says that a mapping has a flag of which only /proc/PID/smaps can tell what it means.
var ErrUnknown = errors.New("a mapping has a flag that isn't known")

// Reader asks the kernel. Its methods may be called concurrently.
type Reader struct {
	program *ebpf.Program
	assumed uint64 // flags that this kernel doesn't keep, and that any mapping may deserve
}

// Open makes a Reader, and tries it on this process. That takes Linux 6.1 with BTF, root, and some 50 ms. The caller closes it.
func Open() (*Reader, error) {
	program, err := load()
	if err != nil {
		return nil, fmt.Errorf("loading what lists mappings: %w", err)
	}
	r := &Reader{program: program}
	if err := r.prove(); err != nil {
		return nil, errors.Join(fmt.Errorf("trying what lists mappings: %w", err), r.Close())
	}
	return r, nil
}

// Close frees it.
func (r *Reader) Close() error { return r.program.Close() }

// Of returns a line for each mapping of a process, in order: its addresses as in /proc/PID/maps, and its flags as behind "VmFlags:" in
// /proc/PID/smaps. All that may hold guard pages have "gu", on any kernel.
//
//	7f4c00a00000-7f4c00c00000 rd wr mr mw me ac
func (r *Reader) Of(pid int) (lines []byte, err error) {
	all, err := r.list(pid)
	if err != nil {
		return nil, fmt.Errorf("listing the mappings of process %d: %w", pid, err)
	}
	for _, m := range all {
		lines = strconv.AppendUint(append(strconv.AppendUint(lines, m.start, 16), '-'), m.end, 16)
		if lines, err = appendNames(lines, m.flags|r.assumed); err != nil {
			return nil, fmt.Errorf("process %d at %#x: %w", pid, m.start, err)
		}
		lines = append(lines, '\n')
	}
	return lines, nil
}

// maybeGuard is VM_MAYBE_GUARD, since Linux 6.19.
const maybeGuard = 1 << 11

// appendNames appends what the flags are called, each behind a space: VM_* in include/linux/mm.h of the kernel's source, and
// show_smap_vma_flags in fs/proc/task_mmu.c. Those that depend on the processor, as shadow stacks do, are left to the kernel.
func appendNames(b []byte, flags uint64) ([]byte, error) {
	names := [64]string{
		"rd", "wr", "ex", "sh", "mr", "mw", "me", "ms", "gd", "um", "pf", "gu", "uw", "lo", "io", "sr",
		"rr", "dc", "de", "lf", "ac", "nr", "ht", "sf", 25: "wf", "dd", "sd", "mm", "hg", "nh", "mg",
		40: "dp", 42: "sl", 63: "sl", // the last until Linux 6.16
	}
	for ; flags != 0; flags &= flags - 1 {
		bit := bits.TrailingZeros64(flags)
		if names[bit] == "" {
			return nil, fmt.Errorf("%w: bit %d", ErrUnknown, bit)
		}
		b = append(append(b, ' '), names[bit]...)
	}
	return b, nil
}
