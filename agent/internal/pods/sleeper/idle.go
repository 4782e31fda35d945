package sleeper

import (
	"context"
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/network/doorbell"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/state"
)

// cpuSample is the CPU time of a pod without that of its probes.
type cpuSample struct {
	at   time.Time
	used time.Duration
}

// samplePeriod is short enough to see several samples, and long enough that a scrape or a garbage collection does not count as work.
func samplePeriod(after time.Duration) time.Duration {
	return min(max(after/4, time.Second), 30*time.Second)
}

// watchIdle puts a pod to sleep once nothing has kept it awake for the time that it asks for.
func (m *Manager) watchIdle(ctx context.Context, e *entry) (again time.Duration, _ error) {
	p, policy := m.peek(e)
	period := samplePeriod(policy.After)
	if !m.Bell.Watches(p.UID, watchOf(p, policy, false)) {
		watching, err := m.locked(p, func(state.Pod) error { return m.watch(e, m.Store.Has(p.UID)) })
		m.keepAwake(e, "its node has begun to watch it")
		if err != nil {
			m.keepAwake(e, err.Error())
		}
		if !watching || err != nil {
			return period, err
		}
	}
	m.sampleCPU(e, period)
	if why := m.busy(e, p); why != "" {
		m.keepAwake(e, why)
	}
	idle := func() bool {
		m.mu.Lock()
		defer m.mu.Unlock()
		return time.Since(e.active.at) >= policy.After+doorbell.Rest
	}
	if !idle() || !m.falling.TryLock() {
		return period, nil
	}
	defer m.falling.Unlock()
	_, err := m.locked(p, func(p state.Pod) error {
		return m.fallAsleep(ctx, e, p, fmt.Sprintf("after %s of idleness", policy.After), idle)
	})
	if err != nil && idle() && ctx.Err() == nil { // nothing has interrupted it
		why := "it can't sleep: " + reasonOf(err)
		m.with(func() { e.active, e.cpu = event{time.Now(), why}, cpuSample{} }) // the attempt has used its CPU
		m.Events.Emit(events.Event{Type: events.Warning, Reason: "SleepFailed", Pod: p.Name, Series: "idle", Message: why})
	}
	return period, nil
}

func reasonOf(err error) string {
	e := api.AsError(err)
	why := e.Why
	for _, r := range e.Refusals {
		why += ": " + r.Reason
	}
	return why
}

func (m *Manager) keepAwake(e *entry, why string) {
	m.with(func() { e.active = event{time.Now(), why} })
}

// sampleCPU keeps a pod awake that has computed since the last sample.
func (m *Manager) sampleCPU(e *entry, period time.Duration) {
	p, policy := m.peek(e)
	used, err := m.Probes.WorkTime(p.UID)
	now := cpuSample{time.Now(), used}
	m.mu.Lock()
	defer m.mu.Unlock()
	last, elapsed := e.cpu, now.at.Sub(e.cpu.at)
	if err != nil || elapsed < period/2 { // busy reports a pod without processes
		return
	}
	if cores := (now.used - last.used).Seconds() / elapsed.Seconds(); !last.at.IsZero() && cores >= policy.Cores {
		e.active = event{now.at, fmt.Sprintf("it used %.0fm of CPU, and is idle below %.0fm", 1000*cores, 1000*policy.Cores)}
	}
	e.cpu = now
}

// busy returns why a pod must not sleep at this moment, or "".
func (m *Manager) busy(e *entry, p state.Pod) string {
	var users int
	m.with(func() { users = e.users })
	v := m.State.View()
	switch {
	case users > 0:
		return "a command runs in it"
	case p.Deleting:
		return "it is being removed"
	case p.Stopped:
		return "it is stopped"
	case !v.PodReady(p.UID):
		return "it is not ready, so no Service would send it a packet"
	}
	return v.CheckSleep(p)
}
