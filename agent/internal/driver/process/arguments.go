package process

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/state"
)

// FaultInArguments fetches the pages that hold the command lines of a pod's processes, if they are still missing after a move.
// Until then /proc/PID/cmdline is empty, so ps shows no arguments and a pgrep probe fails.
func FaultInArguments(ctx context.Context, cgroups Cgroups, p state.Pod) {
	done := make(chan struct{})
	go func() { // a read of a missing page can't be canceled; if the page never arrives, the process is killed
		defer close(done)
		for _, pid := range IDs(cgroups, p) {
			touchArguments(pid)
		}
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// touchArguments reads one byte of each page. Unlike a read through /proc, this blocks until the page has arrived.
func touchArguments(pid int) {
	start, end, err := arguments(pid)
	if err != nil {
		return // the process has exited
	}
	var one [1]byte
	local := [1]unix.Iovec{{Base: &one[0]}}
	local[0].SetLen(len(one))
	for at := start; at < end; at = (at/pager.PageSize + 1) * pager.PageSize {
		remote := [1]unix.RemoteIovec{{Base: at, Len: len(one)}}
		if _, err := unix.ProcessVMReadv(pid, local[:], remote[:], 0); err != nil {
			return
		}
	}
}

// arguments returns the address range of a process's command line: arg_start and arg_end in proc_pid_stat(5). Package procfs
// does not expose these fields.
func arguments(pid int) (start, end uintptr, err error) {
	const argStart, argEnd, afterName = 48, 49, 3
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, 0, err
	}
	fields := bytes.Fields(text[bytes.LastIndexByte(text, ')')+1:])
	if len(fields) <= argEnd-afterName {
		return 0, 0, fmt.Errorf("/proc/%d/stat has too few fields", pid)
	}
	var ends [2]uint64
	for i := range ends {
		if ends[i], err = strconv.ParseUint(string(fields[argStart-afterName+i]), 10, 64); err != nil {
			return 0, 0, err
		}
	}
	return uintptr(ends[0]), uintptr(ends[1]), nil
}
