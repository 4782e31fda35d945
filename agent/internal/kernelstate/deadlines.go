package kernelstate

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/bpf"
)

// Deadline says when the interrupted call of a stopped thread times out.
type Deadline struct {
	Thread int
	Call   string // "nanosleep", "clock_nanosleep", "poll" or "futex"
	At     int64  // nanoseconds on the monotonic clock of the initial time namespace; 0 if unknown
}

// Deadlines returns those of a stopped process. That of a thread which is no longer in the call is stale.
func (r *Reader) Deadlines(pid int) ([]Deadline, error) {
	all, err := collect(r.threads, pid, parseDeadline)
	if err != nil {
		return nil, fmt.Errorf("reading the sleeping calls of process %d: %w", pid, err)
	}
	return slices.DeleteFunc(all, func(d Deadline) bool { return d.Call == "" }), nil
}

// parseDeadline reads a restart_block (the kernel's include/linux/restart_block.h). Its function says which fields are valid.
func parseDeadline(line string) (d Deadline, err error) {
	var function string
	var futex, clock, sleep, pollSec, pollNsec, monotonic, boottime int64
	if _, err := fmt.Sscan(line, &d.Thread, &function, &futex, &clock, &sleep, &pollSec, &pollNsec, &monotonic, &boottime); err != nil {
		return Deadline{}, err
	}
	switch function, _, _ = strings.Cut(function, "."); function { // compilers add suffixes
	case "futex_wait_restart":
		d.Call, d.At = "futex", futex
	case "do_restart_poll":
		d.Call, d.At = "poll", min(pollSec, math.MaxUint32)*int64(time.Second)+pollNsec
	case "hrtimer_nanosleep_restart":
		d.Call = "nanosleep"
		switch clock {
		case unix.CLOCK_MONOTONIC: // also for a relative sleep on CLOCK_REALTIME
			d.At = sleep
		case unix.CLOCK_BOOTTIME:
			d.At = sleep - max(boottime-monotonic, 0)
		}
	case "posix_cpu_nsleep_restart", "alarm_timer_nsleep_restart":
		d.Call = "clock_nanosleep"
	}
	return d, nil
}

// deadlinesProgram prints a line for each thread. The kernel calls it with a struct bpf_iter__task.
func deadlinesProgram(k *bpf.Kernel) asm.Instructions {
	const (
		task          = 8  // offset in the context
		upidSize      = 16 // struct upid: a thread's ID in one PID namespace
		thread, index = asm.R7, asm.R8
	)
	code := slices.Concat(
		asm.Instructions{asm.Mov.Reg(context, asm.R1), asm.LoadMem(thread, context, task, asm.DWord), asm.JEq.Imm(thread, 0, "end")},
		// The thread's ID in the reader's PID namespace.
		asm.Instructions{asm.FnGetCurrentTask.Call()}, fetch(k, 0, asm.R0, "task_struct.thread_pid"),
		asm.Instructions{load(asm.R0, 0)}, fetch(k, 0, asm.R0, "pid.level"),
		asm.Instructions{load(index, 0), asm.Mul.Imm(index, upidSize)}, fetch(k, 0, thread, "task_struct.thread_pid"),
		asm.Instructions{load(asm.R0, 0), asm.Add.Reg(asm.R0, index)}, fetch(k, 0, asm.R0, "pid.numbers"),
	)
	poll := "poll."
	if k.Has("restart_block.poll.end_time") { // newer kernels
		poll += "end_time."
	}
	for i, field := range []string{"fn", "futex.time", "nanosleep.clockid", "nanosleep.expires", poll + "tv_sec", poll + "tv_nsec"} {
		code = append(code, fetch(k, 1+i, thread, "task_struct.restart_block."+field)...)
	}
	code = append(code, asm.FnKtimeGetNs.Call(), store(7, asm.R0), asm.FnKtimeGetBootNs.Call(), store(8, asm.R0))
	return append(code, printAndEnd("%d", "%ps", "%lld", "%d", "%lld", "%lld", "%lld", "%lld", "%lld")...)
}
