package pod

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/detached"
)

// minGrace is how long a container has after its stop signal, if a hook or other containers have used up the grace period.
// The kubelet allows the same.
const minGrace = 2 * time.Second

// PreStopFunc runs a container's preStop hook until ctx ends. It reports a failure itself: the container stops anyway.
type PreStopFunc func(ctx context.Context, s Spec, container string, hook *Hook)

// OnPreStop sets what runs preStop hooks. Call it before any pod is stopped.
func (r *Runtime) OnPreStop(run PreStopFunc) { r.preStop = run }

// terminate asks running containers to exit, and waits up to grace for that. A negative grace means the manifest's grace
// period. It is not an error if some keep running.
//
// All preStop hooks begin at once. A container gets its stop signal after its hook; a sidecar also waits for the exit of all
// containers that follow it in the manifest.
func (r *Runtime) terminate(ctx context.Context, s Spec, live []ContainerStatus, grace time.Duration) error {
	if grace < 0 {
		grace = s.Manifest.GracePeriod()
	}
	if grace == 0 {
		return nil
	}
	deadline, errs := time.Now().Add(grace), make([]error, len(live))
	var wg sync.WaitGroup
	var later []<-chan struct{}
	for i, c := range slices.Backward(live) {
		running, done := context.WithCancel(ctx)
		var after []<-chan struct{}
		if c.Sidecar {
			after = slices.Clone(later)
		}
		later = append(later, running.Done())
		wg.Go(func() {
			defer done()
			_ = detached.Wait(running, c.Pid) // the caller kills whatever is left
		})
		wg.Go(func() {
			defer done()
			errs[i] = r.terminateOne(running, s, c, after, deadline)
		})
	}
	wg.Wait()
	return errors.Join(append(errs, ctx.Err())...)
}

// terminateOne does the work of terminate for one container. running ends when the container exits.
func (r *Runtime) terminateOne(running context.Context, s Spec, c ContainerStatus, after []<-chan struct{}, deadline time.Time) error {
	limit, cancel := context.WithDeadline(running, deadline)
	defer cancel()
	var atLeast time.Duration
	if _, hook := hooks(s.Manifest.container(c.Name)); hook != nil && r.preStop != nil {
		atLeast = minGrace
		r.preStop(limit, s, c.Name, hook)
	}
	for _, exited := range after {
		atLeast = minGrace
		select {
		case <-exited:
		case <-limit.Done():
		}
	}
	if running.Err() == nil { // otherwise its PID may have been reused
		signal, _ := s.container(c.Name).stopSignal() // an older release may have accepted an unknown one
		if err := unix.Kill(c.Pid, signal); err != nil && !errors.Is(err, unix.ESRCH) {
			return err
		}
	}
	select {
	case <-running.Done():
	case <-time.After(max(time.Until(deadline), atLeast)):
	}
	return nil
}
