package probe

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/internal/measure/traffic"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// worker probes one container.
type worker struct {
	manager     *Manager
	pod         state.Pod
	container   string
	startup     string // the state of its startup probe when the worker began
	preexisting bool   // the container started before this agent
	log         *slog.Logger
	execCost    *execCost
	probe       func(ctx context.Context, p *pod.Probe) error // runs the probe once
}

// run runs the startup probe unless it has passed, and then the readiness and liveness probes concurrently. It returns when
// all have ended.
func (w worker) run(ctx context.Context, p pod.Probes, ready func(bool)) {
	if p.Startup != nil && w.startup == pod.StartupPending && !w.awaitStartup(ctx, p.Startup) {
		return
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	if p.Readiness == nil {
		ready(true)
	} else {
		wg.Go(func() { w.watchReadiness(ctx, p.Readiness, ready) })
	}
	if p.Liveness == nil {
		return
	}
	if p.Startup != nil && w.startup == "" {
		// An older agent started the container, and the probe may have passed long ago. So a failure proves nothing. But the
		// container may also still be starting, so the liveness probe waits for a result.
		w.watch(ctx, p.Startup, func(bool, error) bool { return false })
	}
	w.watch(ctx, p.Liveness, func(passed bool, why error) bool { return passed || !w.kill(ctx, "liveness", p.Liveness, why) })
}

// watchReadiness repeats the readiness probe until ctx ends.
func (w worker) watchReadiness(ctx context.Context, p *pod.Probe, ready func(bool)) {
	failing := false
	w.watch(ctx, p, func(passed bool, why error) bool {
		if !passed && !failing {
			w.unhealthy("readiness", why.Error())
		}
		failing = !passed
		ready(passed)
		return true
	})
}

// unhealthy records that a probe has reached its failure threshold.
func (w worker) unhealthy(kind, why string) {
	what := fmt.Sprintf("container %s failed its %s probe", w.container, kind)
	w.manager.Events.Emit(events.Event{Type: events.Warning, Reason: "Unhealthy", Pod: w.pod.Name, Series: what, Message: what + ": " + why})
}

// awaitStartup repeats the startup probe until it passes. If it fails, the container is killed.
func (w worker) awaitStartup(ctx context.Context, p *pod.Probe) (passed bool) {
	w.watch(ctx, p, func(ok bool, why error) bool {
		passed = ok
		return !ok && !w.kill(ctx, "startup", p, why)
	})
	return passed
}

// watch repeats a probe, and calls report whenever the success or failure threshold is met. It returns when report returns
// false or ctx ends.
func (w worker) watch(ctx context.Context, p *pod.Probe, report func(passed bool, why error) (resume bool)) {
	passed, failures, pause := 0, 0, p.Delay
	if w.preexisting { // add jitter, or all containers of this node would always be probed at the same moment
		pause += rand.N(p.Period)
	}
	for ; task.Sleep(ctx, pause); pause = p.Period {
		err := w.probe(ctx, p)
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			passed, failures = passed+1, 0
		} else {
			passed, failures = 0, failures+1
		}
		if passed >= p.Success && !report(true, nil) || failures >= p.Failure && !report(false, err) {
			return
		}
	}
}

// probeOnce runs a probe once, within its timeout.
func (w worker) probeOnce(ctx context.Context, p *pod.Probe) error {
	ctx, cancel := context.WithTimeout(ctx, p.Timeout)
	defer cancel()
	defer w.manager.meter.charge(w.manager.Runtime, w.pod.UID, w.execCost.allowance(p))()
	var out output
	var err error
	switch {
	case p.HTTP != nil:
		err = probeHTTP(ctx, w.dial, p.HTTP, w.pod.Addr.String(), &out)
	case p.TCP != nil:
		return probeTCP(ctx, w.dial, p.TCP, w.pod.Addr.String())
	case p.GRPC != nil:
		return probeGRPC(ctx, w.dial, p.GRPC, w.pod.Addr.String())
	default:
		err = w.exec(ctx, pod.Exec{Command: p.Exec, Stdout: &out, Stderr: &out, Used: w.execCost.note})
	}
	if err == nil || len(out) == 0 {
		return err
	}
	if text := oneLine(w.manager.Runtime.MaskSecrets(w.pod.UID, w.container, string(out))); text != "" {
		return fmt.Errorf("%w: %s", err, text)
	}
	return err
}

// exec runs a command in the container.
func (w worker) exec(ctx context.Context, e pod.Exec) error {
	code, err := w.manager.Runtime.Exec(ctx, w.pod.UID, w.container, e)
	if err == nil && code != 0 {
		err = fmt.Errorf("%s exited with code %d", e.Command[0], code)
	}
	return err
}

// dial connects to the pod from the host. With output commit it bypasses the hold, which would delay the probe's response.
func (w worker) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if w.pod.CommitsOutput() {
		return w.manager.Router.DialBeside(ctx, w.pod.UID, network, address)
	}
	return (&net.Dialer{Control: traffic.MarkProbe}).DialContext(ctx, network, address)
}

// kill is stop after a failed probe.
func (w worker) kill(ctx context.Context, kind string, p *pod.Probe, why error) bool {
	return w.stop(ctx, p.Grace, func() {
		w.log.Warn("stopping a container because a probe failed", "probe", kind, "why", why)
		w.unhealthy(kind, fmt.Sprintf("%v; stopping it", why))
	})
}

// stop stops the container; its restartPolicy may start it again. It returns false if the pod is locked, or should no longer
// run here.
func (w worker) stop(ctx context.Context, grace time.Duration, announce func()) bool {
	if !w.manager.Owner.TryLock(w.pod.UID) {
		return false
	}
	defer w.manager.Owner.Unlock(w.pod.UID)
	if now, ok := w.manager.Owner.Owns(w.pod); !ok || now.Epoch != w.pod.Epoch || now.Deleting || now.Stopped {
		return false
	}
	announce()
	if err := w.manager.Runtime.StopContainer(ctx, w.pod.UID, w.container, grace); err != nil && ctx.Err() == nil {
		w.log.Error("stopping a container", "err", err)
	}
	return true
}
