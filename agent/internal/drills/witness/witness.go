// Package witness records when a drill's pod runs on this node, and finds what its moves leave behind.
//
// It reads the kernel's state rather than the agent's. The samples are taken by a detached process, the sampler, because
// drills kill and pause the agent.
package witness

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/sys/detached"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/state"
)

const (
	// maxSilence is how long the sampler may take to start, or to write its record.
	maxSilence = 20 * time.Second
	// grace lets the sampler outlast a registration that an agent was not there to renew.
	grace = time.Minute
)

// podDriver is what this package needs of the pod driver.
type podDriver interface {
	Info(uid string) (driver.Info, error)
	Cgroup(uid, container string) string
}

// Witness watches the pod of one drill at a time. A restarted agent continues with the same sampler.
type Witness struct {
	Node   *node.Node
	Driver podDriver
	State  interface{ View() state.View }
	Router interface {
		Status(ctx context.Context) (route.Status, error)
	}
	Pagers interface{ Dir(uid string) string }
	Detach []string // command prefix that runs a program where it outlives the agent

	mu      sync.Mutex
	stopped record // of the last drill
}

func (w *Witness) path(file string) string { return w.Node.RunPath("witness", file) }

// Watch starts to sample a pod, or extends the time for which it is sampled. It does not replace a sampler that has died,
// because that would hide a gap in the record.
func (w *Witness) Watch(ctx context.Context, drillID, podName string, until time.Time) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if j, err := shim.ReadJSON[job](w.path(jobFile)); err == nil && j.Drill == drillID {
		j.Until = until.Add(grace)
		return shim.ReplaceJSON(w.path(jobFile), j)
	}
	p, ok := w.State.View().Pod(podName)
	if !ok {
		return fmt.Errorf("%s does not know the pod %.80q", w.Node.Name, podName)
	}
	if err := w.stop(); err != nil {
		return err
	}
	j := job{Drill: drillID, UID: p.UID, Until: until.Add(grace), Moves: w.Node.RunPath(node.MovesDir)}
	if p.Kubernetes != nil {
		j.Kubelet = shim.Dir
	} else {
		for _, c := range p.Containers {
			j.Cgroups = append(j.Cgroups, w.Driver.Cgroup(p.UID, c.Name))
		}
	}
	if err := w.start(ctx, j); err != nil {
		return fmt.Errorf("starting to watch pod %s: %w", podName, errors.Join(err, w.stop()))
	}
	return nil
}

// start returns once the sampler has closed its output, which it does after the first sample.
func (w *Witness) start(ctx context.Context, j job) error {
	program, err := node.Command("witness")
	if err != nil {
		return err
	}
	if err := shim.ReplaceJSON(w.path(jobFile), j); err != nil {
		return err
	}
	argv := slices.Concat(w.Detach, program, []string{"--dir", filepath.Dir(w.path(jobFile))})
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Env, cmd.Dir, cmd.SysProcAttr = detached.Environ(), "/", &syscall.SysProcAttr{Setsid: true}
	output, err := cmd.StderrPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, maxSilence)
	defer cancel()
	keep := context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })
	text, _ := io.ReadAll(io.LimitReader(output, 4096))
	go func() { _ = cmd.Wait() }() // its exit shows in read
	if !keep() {
		return ctx.Err()
	}
	if r := w.read(); r.Error != "" {
		return fmt.Errorf("%s; its output was %q", r.Error, text)
	}
	return nil
}

// read returns the sampler's record. Its Error is set if it is incomplete.
func (w *Witness) read() record {
	r, err := shim.ReadJSON[record](w.path(recordFile))
	switch {
	case err != nil:
		r.Error = "the sampler has no record: " + err.Error()
	case r.Error != "":
	case !r.alive() || time.Since(r.Sampled) > maxSilence:
		r.Error = "the sampler stopped at " + r.Sampled.Format(time.RFC3339)
	}
	return r
}

// Inspect returns what this node has seen of a drill's pod. It fails if the node has not watched the pod throughout.
func (w *Witness) Inspect(ctx context.Context, drillID string) (*droverv1.PodInspection, error) {
	w.mu.Lock()
	r := w.stopped
	if r.Job.Drill != drillID {
		r = w.read()
	}
	w.mu.Unlock()
	if r.Job.Drill != drillID {
		return nil, fmt.Errorf("%s has not watched the pod of drill %.80q", w.Node.Name, drillID)
	}
	if r.Error != "" {
		return nil, fmt.Errorf("%s could not watch the pod throughout: %s", w.Node.Name, r.Error)
	}
	leftovers, err := w.leftovers(ctx, r.Job)
	if err != nil {
		return nil, fmt.Errorf("looking for leftovers on %s: %w", w.Node.Name, err)
	}
	result := &droverv1.PodInspection{Leftovers: leftovers, Now: timestamppb.Now()}
	for _, p := range r.Runs {
		result.Runs = append(result.Runs, &droverv1.RunPeriod{From: timestamppb.New(p.From), Until: timestamppb.New(p.Until)})
	}
	return result, nil
}

// Stop ends the sampler and removes its files. This agent still answers Inspect for the drill. Stop is idempotent.
func (w *Witness) Stop() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.stop()
}

func (w *Witness) stop() error {
	if r := w.read(); r.PID > 0 {
		w.stopped = r
		if p, err := os.FindProcess(r.PID); err == nil && r.alive() { // p holds a pidfd, so the PID cannot be reused in between
			_ = p.Kill()
			_ = p.Release()
		}
		ctx, cancel := context.WithTimeout(context.Background(), maxSilence)
		defer cancel()
		if err := detached.WaitStarted(ctx, r.PID, r.StartTime); err != nil {
			return fmt.Errorf("stopping the sampler: %w", err)
		}
	}
	return os.RemoveAll(w.path(""))
}
