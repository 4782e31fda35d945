package faults

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/procfs"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
	"github.com/drover-mesh/drover/agent/internal/sys/detached"
)

// proc identifies a process, even after its PID is reused.
type proc struct {
	PID   int    `json:"pid"`
	Start uint64 `json:"start"`
}

func identify(pid int) (proc, error) {
	start, _, err := detached.StartTime(pid)
	return proc{pid, start}, err
}

func (p proc) alive() (bool, error) {
	start, alive, err := detached.StartTime(p.PID)
	return alive && start == p.Start, err
}

func (p proc) wait(ctx context.Context) error { return detached.WaitStarted(ctx, p.PID, p.Start) }

// signal reports whether the process was there to get the signal.
func (p proc) signal(s os.Signal) bool {
	handle, err := os.FindProcess(p.PID) // a pidfd, so the PID cannot be reused after the check
	if err != nil {
		return false
	}
	defer func() { _ = handle.Release() }()
	alive, _ := p.alive()
	return alive && handle.Signal(s) == nil
}

func populated(cgroupDir string) bool {
	pids, _ := cgroup.AllProcesses(cgroupDir)
	return len(pids) > 0
}

// victims returns the processes that a kill or a pause strikes. It fails if there is none.
func (j *job) victims() (found []proc, err error) {
	var pids []int
	switch j.Fault.GetProcess() {
	case theAgent:
		if alive, _ := j.Agent.alive(); alive {
			return []proc{j.Agent}, nil
		}
	case theCRIU:
		pids, err = findCRIU(j.WorkDirs)
	case theContainer:
		pids, err = cgroup.AllProcesses(j.Containers[0])
		pids = slices.DeleteFunc(pids, onHost) // CRIU and placeholders only share the cgroup
	}
	for _, pid := range pids {
		if p, err := identify(pid); err == nil {
			found = append(found, p)
		}
	}
	if err == nil && len(found) == 0 {
		err = fmt.Errorf("no %s process was running; choose another point or node", j.Fault.GetProcess())
	}
	return found, err
}

// onHost reports whether a process is in the agent's PID namespace.
func onHost(pid int) bool {
	ours, _ := os.Readlink("/proc/self/ns/pid")
	theirs, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", pid))
	return theirs == ours
}

// findCRIU returns the CRIUs that have a file open, such as their log, whose path has one of the prefixes.
func findCRIU(prefixes []string) (pids []int, err error) {
	matches := func(path string) bool {
		return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(path, prefix) })
	}
	all, err := procfs.AllProcs()
	for _, p := range all {
		if program, _ := p.Executable(); filepath.Base(program) != "criu" || !onHost(p.PID) {
			continue
		}
		if open, _ := p.FileDescriptorTargets(); slices.ContainsFunc(open, matches) {
			pids = append(pids, p.PID)
		}
	}
	return pids, err
}

// killer sends SIGKILL. Restarting the process is up to its usual supervisor.
type killer struct {
	job    *job
	killed []proc
}

func (k *killer) inject(ctx context.Context) error {
	victims, err := k.job.victims()
	if err != nil {
		return err
	}
	for _, p := range victims {
		if p.signal(os.Kill) {
			k.killed = append(k.killed, p)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	for _, p := range k.killed {
		_ = p.wait(ctx) // on cgroup v1 a frozen process dies only when it is thawed
	}
	return nil
}

func (k *killer) poll() measurement {
	return measurement{hit: len(k.killed) > 0, detail: "killed " + count(len(k.killed), "process", "processes"), over: true}
}

func (*killer) release() {}
