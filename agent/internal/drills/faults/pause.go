package faults

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/task"
)

// stopTimeout limits the wait for threads that another tracer holds, or that cannot stop yet.
const stopTimeout = 2 * time.Second

// pauser stops threads with ptrace, so the kernel resumes them when the worker exits, however it does.
//
// SIGSTOP would outlast a killed worker, and a move or a checkpoint would carry it to another node. The freezers belong to moves
// and to the fence, whose freeze a fault must never undo.
type pauser struct {
	job     *job
	threads map[int]bool
	most    int // threads that were stopped at once
}

// inject repeats until all threads have stopped, because a running one can start another.
func (p *pauser) inject(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	for {
		stopped := p.countStopped()
		victims, err := p.job.victims()
		if err != nil {
			return err
		}
		err = p.seize(victims)
		if err == nil && stopped == len(p.threads) || !task.Sleep(ctx, time.Millisecond) {
			return err // a thread that is frozen or in the kernel stops before it runs its own code again
		}
	}
}

func (p *pauser) seize(victims []proc) error {
	for _, victim := range victims {
		threads, _ := procfs.AllThreads(victim.PID) // it may have exited
		for _, thread := range threads {
			if p.threads[thread.PID] {
				continue
			}
			switch err := unix.PtraceSeize(thread.PID); {
			case err == nil:
				p.threads[thread.PID] = true
				_ = unix.PtraceInterrupt(thread.PID) // fails only if it has exited
			case !exited(thread.PID):
				return fmt.Errorf("cannot pause process %d while CRIU or a debugger traces it: %w", victim.PID, err)
			}
		}
	}
	return nil
}

// countStopped also reaps killed threads, whose parents would otherwise wait for the end of the pause. It does not wait for the
// others, because that would discard a signal that one was about to handle.
func (p *pauser) countStopped() (stopped int) {
	for tid := range p.threads {
		if _, err := unix.PtraceGetEventMsg(tid); err == nil { // succeeds only in a ptrace stop
			stopped++
		} else if exited(tid) {
			if reaped, err := unix.Wait4(tid, nil, unix.WNOHANG|unix.WALL, nil); reaped == tid || errors.Is(err, unix.ECHILD) {
				delete(p.threads, tid)
			}
		}
	}
	return stopped
}

func exited(tid int) bool {
	thread, err := procfs.NewProc(tid)
	if err != nil {
		return true
	}
	s, err := thread.Stat()
	return err != nil || s.State == "Z" || s.State == "X"
}

func (p *pauser) poll() measurement {
	p.most = max(p.most, p.countStopped())
	return measurement{hit: p.most > 0, detail: "paused " + count(p.most, "thread", "threads"), over: len(p.threads) == 0}
}

// release leaves the threads to the worker's exit, which also detaches those that have not stopped.
func (*pauser) release() {}
