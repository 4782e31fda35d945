package faults

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/drills/netfault"
	"github.com/drover-mesh/drover/internal/task"
)

// The subcommand that calls [Main], and its roles.
const (
	subcommand = "fault"
	asWorker   = "worker"
	asLoad     = "load"
)

const (
	pollEvery     = 50 * time.Millisecond
	injectTimeout = 10 * time.Second
	healTimeout   = 5 * time.Second // a worker that takes longer is killed
	maxDeafPolls  = 10              // a fault that cannot be halted ends after this many polls
)

// effect is what a kind of fault does in its worker.
type effect interface {
	// inject returns when the fault is in effect.
	inject(ctx context.Context) error
	// poll keeps the fault in effect, and measures it.
	poll() measurement
	// release ends what the worker holds, also after a failed inject.
	release()
}

type measurement struct {
	hit    bool
	detail string
	over   bool // nothing is left to strike
}

// Main is the main function of a worker, or of its load. The process must exit when it returns.
func Main(role, file string) error {
	runtime.LockOSThread() // tracees and the parent-death signal belong to a thread
	if role != asWorker && role != asLoad {
		return fmt.Errorf("the role must be %s or %s, not %.40q", asWorker, asLoad, role)
	}
	_, _ = io.CopyN(io.Discard, os.Stdin, 1) // see launch
	r, err := load(file)
	switch {
	case err != nil:
		return err
	case role == asLoad && r.Worker.PID == os.Getppid():
		return runLoad(&r.Job)
	case r.Worker.PID != os.Getpid():
		return errors.New("only an agent can start a fault; use drover drill run")
	}
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM, unix.SIGINT)
	defer stop()
	e := r.effect()
	if err := r.work(ctx, e); err != nil {
		r.note(err.Error())
	}
	e.release()
	return r.clean()
}

func (r *record) effect() effect {
	j := &r.Job
	switch j.Fault.GetKind() {
	case kill:
		return &killer{job: j}
	case pause:
		return &pauser{job: j, threads: map[int]bool{}}
	case diskFull:
		if j.Store == "" {
			return &fullQuota{fifo: j.QuotaFIFO}
		}
		return &ballast{dir: j.Store}
	case cpuPressure, memoryPressure:
		return &pressure{job: j, file: r.file}
	}
	return &network{job: j}
}

// work injects the fault, and returns when it should end.
func (r *record) work(ctx context.Context, e effect) error {
	j, duration := &r.Job, r.Job.Fault.GetDuration().AsDuration()
	if err := dieAfter(injectTimeout + duration + healTimeout); err != nil {
		return err
	}
	if duration > 0 {
		if err := netfault.ListenForHalt(j.id(), j.HaltPort, j.HaltToken); err != nil {
			return err
		}
	}
	injecting, cancel := context.WithTimeout(ctx, injectTimeout)
	defer cancel()
	if err := e.inject(injecting); err != nil {
		return err
	}
	r.Started = time.Now()
	lasting, end := context.WithTimeout(ctx, duration)
	defer end()
	r.measure(e)
	if err := r.save(); err != nil {
		return err
	}
	if err := unix.Dup3(unix.Stdout, unix.Stderr, 0); err != nil { // closes the pipe on which the agent waits
		return err
	}
	return r.hold(lasting, e)
}

// hold polls the fault until ctx ends, the fault is over, or the halt datagram arrives.
func (r *record) hold(ctx context.Context, e effect) error {
	for deaf := 0; ; {
		lasts, detail := task.Sleep(ctx, pollEvery), r.Detail
		if over := r.measure(e); over || !lasts {
			return nil
		}
		if r.Detail != detail {
			_ = r.save() // clean saves it again
		}
		switch halted, err := netfault.Halted(r.Job.id()); {
		case halted:
			return nil
		case err == nil:
			deaf = 0
		case deaf == maxDeafPolls:
			return fmt.Errorf("ended early, because its nftables rules are gone: %w", err)
		default:
			deaf++
		}
	}
}

func (r *record) measure(e effect) (over bool) {
	m := e.poll()
	r.Hit, r.Detail = r.Hit || m.hit, m.detail
	return m.over
}

// dieAfter makes the kernel kill this process after a time, even if it is stopped by then. See timer_create(2).
func dieAfter(d time.Duration) error {
	event := struct { // struct sigevent; the zeros mean SIGEV_SIGNAL
		_      uintptr
		signal int32
		_      [56]byte
	}{signal: int32(unix.SIGKILL)}
	var timer int32
	_, _, errno := unix.Syscall(unix.SYS_TIMER_CREATE, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&event)), uintptr(unsafe.Pointer(&timer)))
	if errno == 0 {
		when := unix.ItimerSpec{Value: unix.NsecToTimespec(d.Nanoseconds())}
		_, _, errno = unix.Syscall6(unix.SYS_TIMER_SETTIME, uintptr(timer), 0, uintptr(unsafe.Pointer(&when)), 0, 0, 0)
	}
	if errno != 0 {
		return fmt.Errorf("setting the fault's deadline: %w", errno)
	}
	return nil
}

// count returns a number with its noun.
func count(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}
