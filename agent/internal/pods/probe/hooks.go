package probe

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// postStartTimeout limits a postStart hook, because a checkpoint of the pod waits for it.
const postStartTimeout = 10 * time.Minute

// PreStop is a [pod.PreStopFunc].
func (m *Manager) PreStop(ctx context.Context, s pod.Spec, container string, hook *pod.Hook) {
	w := worker{manager: m, pod: state.Pod{Name: s.Name, UID: s.UID, Addr: s.Address}, container: container}
	// A hook that shuts its container down is cancelled by the exit.
	if err := w.runHook(ctx, hook); err != nil && !errors.Is(ctx.Err(), context.Canceled) {
		w.hookFailed("FailedPreStopHook", "preStop", err)
	}
}

// awaitPostStart runs the postStart hook and records its success. If the hook fails, the container is killed.
func (w worker) awaitPostStart(ctx context.Context, inFlight *sync.RWMutex, hook *pod.Hook, start int) (passed bool) {
	attempt := func() error {
		inFlight.RLock()
		defer inFlight.RUnlock()
		ctx, cancel := context.WithTimeout(ctx, postStartTimeout+hook.Sleep)
		defer cancel()
		if err := w.runHook(ctx, hook); err != nil {
			return err
		}
		return w.manager.Runtime.PassPostStart(w.pod.UID, w.container, start)
	}
	err := attempt()
	for errors.Is(err, pod.ErrNotRunning) && task.Sleep(ctx, pollInterval) { // the pod is frozen, so the hook has not begun
		err = attempt()
	}
	for err != nil && ctx.Err() == nil && !w.stop(ctx, -1, func() { w.hookFailed("FailedPostStartHook", "postStart", err) }) {
		task.Sleep(ctx, pollInterval)
	}
	return err == nil
}

func (w worker) runHook(ctx context.Context, hook *pod.Hook) error {
	switch {
	case hook.Exec != nil:
		return w.exec(ctx, pod.Exec{Command: hook.Exec, Stdout: io.Discard, Stderr: io.Discard})
	case hook.HTTP != nil:
		err := probeHTTP(ctx, w.dial, hook.HTTP, w.pod.Addr.String(), io.Discard)
		if _, answered := errors.AsType[statusError](err); !answered {
			return err
		}
	case !task.Sleep(ctx, hook.Sleep):
		return ctx.Err()
	}
	return nil
}

func (w worker) hookFailed(reason, kind string, why error) {
	if errors.Is(why, context.DeadlineExceeded) {
		why = errors.New("it did not finish in time")
	}
	what := fmt.Sprintf("the %s hook of container %s failed", kind, w.container)
	w.manager.Events.Emit(events.Event{
		Type: events.Warning, Reason: reason, Pod: w.pod.Name, Series: what, Message: fmt.Sprintf("%s: %v; stopping the container", what, why),
	})
}
