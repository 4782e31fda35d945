// Package faults injects a drill's faults on this node.
//
// Each fault has a detached process, its worker, which injects it, measures its effect and ends it. So a fault ends without the
// agent. It also ends without the worker: a pause is a ptrace stop, a full disk is a file without a name, a load is a child
// that dies with its parent, and network rules time out. The kernel kills a worker that outlives its deadline.
package faults

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"sync"
	"syscall"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/drills/netfault"
	"github.com/drover-mesh/drover/agent/internal/driver/process"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/sys/detached"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
)

// Injector starts the workers. Their records are files, so a restarted agent finds them again.
type Injector struct {
	Config configs.Config
	Node   *node.Node
	Driver process.Cgroups
	State  interface{ View() state.View }
	Detach []string // command prefix that runs a program where it outlives the agent

	launching sync.Mutex

	probe       sync.Once
	unsupported map[string]string
}

// Start returns when a fault is in effect. Starting it again does nothing. It forgets the healed faults of other drills.
func (in *Injector) Start(ctx context.Context, drill *droverv1.Drill, haltToken []byte, f *droverv1.Fault) error {
	if err := validate(drill, f); err != nil {
		return err
	}
	r := &record{Job: job{Drill: drill.GetId(), Fault: f, HaltToken: haltToken}}
	r.file = recordFile(in.Node.RunDir, r.Job.id())
	cmd, output, err := in.launch(r, drill.GetPod())
	if cmd == nil {
		return err
	}
	keep := context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })
	text, _ := io.ReadAll(io.LimitReader(output, 4096)) // the worker closes it once the fault is in effect
	go func() {
		_ = cmd.Wait()
		_, _ = settle(r.file) // Statuses repeats this, and reports its error
	}()
	if !keep() {
		return ctx.Err()
	}
	now, err := load(r.file)
	if err == nil && now.Started.IsZero() {
		err = errors.New(cmp.Or(now.Detail, fmt.Sprintf("the fault's worker did not start; its output was %q", text)))
	}
	return err
}

// launch starts a worker, and returns it with its error output. It returns none if the fault has a record already.
func (in *Injector) launch(r *record, pod string) (*exec.Cmd, io.Reader, error) {
	in.launching.Lock()
	defer in.launching.Unlock()
	if _, err := os.Stat(r.file); err == nil {
		return nil, nil, nil
	}
	forgetOthers(in.Node.RunDir, r.Job.Drill)
	if err := in.locate(&r.Job, pod); err != nil {
		return nil, nil, err
	}
	program, err := node.Command(subcommand)
	if err != nil {
		return nil, nil, err
	}
	argv := slices.Concat(in.Detach, program, []string{asWorker, r.file})
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Env, cmd.Dir, cmd.SysProcAttr = detached.Environ(), "/", &syscall.SysProcAttr{Setsid: true}
	// The worker waits until this pipe closes, so no fault is ever in effect without a record that names its worker.
	gate, err := cmd.StdinPipe()
	if err != nil {
		return nil, nil, err
	}
	defer gate.Close()
	output, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, nil, fmt.Errorf("starting the fault's worker: %w", err)
	}
	if r.Worker, err = identify(cmd.Process.Pid); err == nil {
		err = r.save()
	}
	if err != nil {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		return nil, nil, fmt.Errorf("recording the fault: %w", err)
	}
	return cmd, output, nil
}

// Statuses returns a drill's faults on this node, without those that are still starting.
func (in *Injector) Statuses(drillID string) ([]*droverv1.FaultStatus, error) {
	var all []*droverv1.FaultStatus
	files, errs := recordFiles(in.Node.RunDir)
	for _, file := range files {
		if !ofDrill(file, drillID) {
			continue
		}
		r, err := settle(file)
		if errs = errors.Join(errs, err); r != nil && (!r.Started.IsZero() || r.Healed) {
			all = append(all, r.status())
		}
	}
	return all, errs
}

// Run cleans up after the workers of an earlier agent. It returns when they have all exited, or when ctx ends.
func (in *Injector) Run(ctx context.Context) {
	_ = eachUnhealed(in.Node.RunDir, func(worker proc) error { return worker.wait(ctx) }) // Statuses reports the same errors
}

// HealAll ends all faults on this node, and waits for that.
func (in *Injector) HealAll(ctx context.Context) error { return HealAll(ctx, in.Node.RunDir) }

// HealAll is [Injector.HealAll] without an agent. It takes no lock, because a paused agent might hold it.
func HealAll(ctx context.Context, runDir string) error {
	return eachUnhealed(runDir, func(worker proc) error {
		polite, cancel := context.WithTimeout(ctx, healTimeout)
		defer cancel()
		if worker.signal(syscall.SIGTERM) && worker.wait(polite) != nil {
			worker.signal(syscall.SIGKILL)
		}
		return worker.wait(ctx)
	})
}

// Unsupported returns the kinds of fault that this node cannot inject, each with the reason.
func (in *Injector) Unsupported() map[string]string {
	in.probe.Do(func() { in.unsupported = netfault.Unsupported() })
	return maps.Clone(in.unsupported)
}
