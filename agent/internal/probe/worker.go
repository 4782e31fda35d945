package probe

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"

	"github.com/drover-mesh/drover/agent/internal/task"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

// worker asks one container.
type worker struct {
	manager   *Manager
	pod       state.Pod
	container string
	found     bool // it ran before this agent
	log       *slog.Logger
	put       func(ctx context.Context, p *pod.Probe) error // asks once
}

// run puts the startup probe, then the others side by side, until ctx ends or the container is killed for one of them.
func (w worker) run(ctx context.Context, p pod.Probes, ready func(bool)) {
	if p.Startup != nil {
		if passed := w.until(ctx, "startup", p.Startup); !passed {
			return
		}
	}
	ready(p.Readiness == nil)
	var both sync.WaitGroup
	defer both.Wait()
	if p.Readiness != nil {
		both.Go(func() { w.watch(ctx, p.Readiness, func(good bool, _ error) bool { ready(good); return true }) })
	}
	if p.Liveness != nil {
		both.Go(func() {
			w.watch(ctx, p.Liveness, func(good bool, why error) bool { return good || !w.kill(ctx, "liveness", p.Liveness, why) })
		})
	}
}

// until asks until the probe passes. If it fails the container is killed.
func (w worker) until(ctx context.Context, kind string, p *pod.Probe) (passed bool) {
	w.watch(ctx, p, func(good bool, why error) bool {
		passed = good
		return !good && !w.kill(ctx, kind, p, why)
	})
	return passed
}

// watch asks and tells each time the probe passes or fails, which takes as many answers in a row as the manifest says, until it
// is told to stop or ctx ends.
func (w worker) watch(ctx context.Context, p *pod.Probe, tell func(good bool, why error) (goOn bool)) {
	good, bad, pause := 0, 0, p.Delay
	if w.found { // with all others of this node, which would be asked at the same moment for ever
		pause += rand.N(p.Period)
	}
	for ; task.Sleep(ctx, pause); pause = p.Period {
		err := w.put(ctx, p)
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			good, bad = good+1, 0
		} else {
			good, bad = 0, bad+1
		}
		if good >= p.Success && !tell(true, nil) || bad >= p.Failure && !tell(false, err) {
			return
		}
	}
}

// ask puts a probe once.
func (w worker) ask(ctx context.Context, p *pod.Probe) error {
	ctx, cancel := context.WithTimeout(ctx, p.Timeout)
	defer cancel()
	switch {
	case p.HTTP != nil:
		return probeHTTP(ctx, w.dial, p.HTTP, w.pod.Addr.String())
	case p.TCP != nil:
		return probeTCP(ctx, w.dial, p.TCP, w.pod.Addr.String())
	}
	code, err := w.manager.Runtime.Exec(ctx, w.pod.UID, w.container, pod.Exec{Command: p.Exec, Stdout: io.Discard, Stderr: io.Discard})
	if err == nil && code != 0 {
		err = fmt.Errorf("%s ended with code %d", p.Exec[0], code)
	}
	return err
}

// dial connects to the pod from this host, or from beside it if its answers would wait for its standby.
func (w worker) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if w.pod.CommitsOutput() {
		return w.manager.Router.DialBeside(ctx, w.pod.UID, network, address)
	}
	return new(net.Dialer).DialContext(ctx, network, address)
}

// kill ends the container, which its restartPolicy may start again. It returns false if somebody else has claimed the pod.
func (w worker) kill(ctx context.Context, kind string, p *pod.Probe, why error) bool {
	if !w.manager.Owner.TryLock(w.pod.UID) {
		return false
	}
	defer w.manager.Owner.Unlock(w.pod.UID)
	if now, ok := w.manager.Owner.Owns(w.pod); !ok || now.Epoch != w.pod.Epoch || now.Deleting || now.Stopped {
		return false
	}
	w.log.Warn("a container is ended because a probe has failed", "probe", kind, "why", why)
	if err := w.manager.Runtime.StopContainer(ctx, w.pod.UID, w.container, p.Grace); err != nil && ctx.Err() == nil {
		w.log.Error("ending a container", "err", err)
	}
	return true
}
