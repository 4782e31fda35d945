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

// FaultInArguments has the processes of a pod get the pages with their arguments, if those are still missing after a move. Nobody reads them by
// /proc/PID/cmdline before that: ps shows none, and a probe by pgrep finds nothing.
func FaultInArguments(ctx context.Context, cgroups Cgroups, p state.Pod) {
	brought := make(chan struct{})
	go func() { // a page that never comes can't be given up: then the process itself waits in vain, and is ended
		defer close(brought)
		for _, pid := range IDs(cgroups, p) {
			touchArguments(pid)
		}
	}()
	select {
	case <-brought:
	case <-ctx.Done():
	}
}

// touchArguments reads a byte of each page, which waits until it is there, unlike a read by /proc.
func touchArguments(pid int) {
	start, end, err := arguments(pid)
	if err != nil {
		return // it has ended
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

// arguments returns where a process keeps its command line: arg_start and arg_end in proc_pid_stat(5), which package procfs
// does not read.
func arguments(pid int) (start, end uintptr, err error) {
	const argStart, argEnd, afterName = 48, 49, 3
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, 0, err
	}
	fields := bytes.Fields(text[bytes.LastIndexByte(text, ')')+1:])
	if len(fields) <= argEnd-afterName {
		return 0, 0, fmt.Errorf("process %d has a strange stat", pid)
	}
	var ends [2]uint64
	for i := range ends {
		if ends[i], err = strconv.ParseUint(string(fields[argStart-afterName+i]), 10, 64); err != nil {
			return 0, 0, err
		}
	}
	return uintptr(ends[0]), uintptr(ends[1]), nil
}
