// Package vmflags reads the flags of a process's mappings in a time that doesn't depend on its memory size. Otherwise CRIU
// reads them from /proc/PID/smaps, for which the kernel visits every page. That adds 12 ms of downtime per GiB for each process
// that maps it.
package vmflags

import (
	"errors"
	"fmt"
	"math/bits"
	"runtime"
	"slices"
	"strconv"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"
)

// ErrUnknown means that a mapping has an unrecognized flag. Only /proc/PID/smaps can name it.
var ErrUnknown = errors.New("a mapping has a flag that isn't known")

// Reader reads the flags of mappings from the kernel. It is safe for concurrent use.
type Reader struct {
	program *ebpf.Program
	assumed uint64 // flags that this kernel doesn't record, so every mapping is assumed to have them
	ignored uint64 // flags that smaps doesn't show
}

// Open creates a Reader and tests it on this process, which takes about 50 ms. It needs root and Linux 6.1 with BTF. The caller
// must close the Reader.
func Open() (*Reader, error) {
	program, err := load()
	if err != nil {
		return nil, fmt.Errorf("loading what lists mappings: %w", err)
	}
	r := &Reader{program: program, ignored: mayBeTagged()}
	if err := r.prove(); err != nil {
		return nil, errors.Join(fmt.Errorf("trying what lists mappings: %w", err), r.Close())
	}
	return r, nil
}

// Close unloads the program.
func (r *Reader) Close() error { return r.program.Close() }

// Of returns one line per mapping of a process, in order. A line has the addresses as in /proc/PID/maps and the flags as after
// "VmFlags:" in /proc/PID/smaps. On any kernel, every mapping that may hold guard pages has "gu".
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

// mayBeTagged returns arm64's VM_MTE_ALLOWED, which every heap and stack has and smaps does not show. It is bit 37 since Linux 6.12.
// Its earlier bit 33 is now part of a protection key, on a CPU that has those.
func mayBeTagged() uint64 {
	if runtime.GOARCH != "arm64" {
		return 0
	}
	const hwcap2, protectionKeys = 26, 1 << 63 // AT_HWCAP2, HWCAP2_POE
	auxv, err := unix.Auxv()
	if err != nil || slices.ContainsFunc(auxv, func(a [2]uintptr) bool { return a[0] == hwcap2 && uint64(a[1])&protectionKeys != 0 }) {
		return 1 << 37
	}
	return 1<<37 | 1<<33
}

// appendNames appends the name of each flag, preceded by a space. See VM_* in the kernel's include/linux/mm.h and
// show_smap_vma_flags in fs/proc/task_mmu.c. Architecture-specific flags, such as shadow stacks, yield ErrUnknown.
func appendNames(b []byte, flags uint64) ([]byte, error) {
	names := [64]string{
		"rd", "wr", "ex", "sh", "mr", "mw", "me", "ms", "gd", "um", "pf", "gu", "uw", "lo", "io", "sr",
		"rr", "dc", "de", "lf", "ac", "nr", "ht", "sf", 25: "wf", "dd", "sd", "mm", "hg", "nh", "mg",
		40: "dp", 42: "sl", 63: "sl", // bit 63 until Linux 6.16
	}
	if runtime.GOARCH == "arm64" {
		names[24] = "bt" // nearly all code of a recent distribution has it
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
