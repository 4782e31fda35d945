package faults

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/internal/units"
)

// minCPUTime is more than a load needs just to start.
const minCPUTime = 10 * time.Millisecond

// pressure runs a load in the pod's cgroup. The load has a cgroup of its own beside the containers', so no dump includes it.
type pressure struct {
	job    *job
	file   string // the fault's record
	group  cgroup.Group
	load   *os.Process
	exited chan struct{}

	cpuTime time.Duration
	memory  int64 // the most that the load has held
}

func (p *pressure) inject(ctx context.Context) error {
	p.group, _ = cgroup.OfFreezer(p.job.LoadCgroup) // the load checks it
	var output bytes.Buffer
	cmd := exec.Command("/proc/self/exe", subcommand, asLoad, p.file)
	cmd.Args[0], cmd.Stderr, cmd.SysProcAttr = os.Args[0], &output, &syscall.SysProcAttr{Pdeathsig: unix.SIGKILL}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("starting the load: %w", err)
	}
	p.load, p.exited = cmd.Process, make(chan struct{})
	go func() {
		_ = cmd.Wait() // it ends only by a signal, or with a message
		close(p.exited)
	}()
	for m := p.poll(); !m.hit; m = p.poll() {
		if m.over || !task.Sleep(ctx, time.Millisecond) {
			p.release()
			return fmt.Errorf("the load had no effect: it %s; its output was %.400q", m.detail, output.String())
		}
	}
	return nil
}

func (p *pressure) poll() (m measurement) {
	if p.job.Fault.GetKind() == cpuPressure {
		used, _ := p.group.CPUTime() // fails until the load has made its cgroup
		p.cpuTime = max(p.cpuTime, used)
		m.hit, m.detail = p.cpuTime >= minCPUTime, fmt.Sprintf("used %s of CPU time", p.cpuTime.Round(time.Millisecond))
	} else {
		used, _ := p.group.WorkingSet()
		p.memory = max(p.memory, used)
		m.hit, m.detail = p.memory >= minMemory, fmt.Sprintf("held %s of memory", units.Size(p.memory))
	}
	select {
	case <-p.exited:
		m.over, m.detail = true, m.detail+" until it was killed"
	default:
		if !slices.ContainsFunc(p.job.Containers, populated) { // the load would keep the pod's cgroup from being removed
			m.over, m.detail = true, m.detail+" until the pod moved or exited"
		}
	}
	return m
}

func (p *pressure) release() {
	if p.load != nil {
		_ = p.load.Kill()
		<-p.exited
	}
}

// runLoad joins the pod's cgroup, and uses CPU time or memory until it is killed.
func runLoad(j *job) error {
	// If memory runs out, the kernel must kill the load first.
	if err := errors.Join(os.WriteFile("/proc/self/oom_score_adj", []byte("1000"), 0), join(j.LoadCgroup)); err != nil {
		return fmt.Errorf("joining the pod's cgroup: %w", err)
	}
	if j.Fault.GetKind() == cpuPressure {
		runtime.GOMAXPROCS(int(j.Fault.GetCores()))
		for range j.Fault.GetCores() {
			go spin()
		}
	} else {
		const flags = unix.MAP_PRIVATE | unix.MAP_ANONYMOUS | unix.MAP_POPULATE
		if _, err := unix.Mmap(-1, 0, int(j.Fault.GetMemoryBytes()), unix.PROT_READ|unix.PROT_WRITE, flags); err != nil {
			return fmt.Errorf("allocating memory: %w", err)
		}
	}
	time.Sleep(injectTimeout + j.Fault.GetDuration().AsDuration())
	return nil
}

func spin() {
	for start := time.Now(); time.Since(start) < maxDuration; {
		continue
	}
}

// join creates a cgroup and enters it. It stays out of the freezer of cgroup v1, where a fenced load could not be killed.
func join(freezerDir string) error {
	group, ok := cgroup.OfFreezer(freezerDir)
	if !ok {
		return fmt.Errorf("%s is not a cgroup", freezerDir)
	}
	for _, controller := range []string{"memory", "cpu", "cpuacct"} {
		dir := group.Dir(controller)
		if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, os.ErrExist) {
			return err
		}
		if err := os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte("0"), 0); err != nil {
			return err
		}
	}
	return nil
}
