package probe

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/driver/host"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// pollInterval is how often the set of running containers is checked. A probe right after a start would fail, and wait a whole period.
const pollInterval = time.Second

// Manager runs the probes of this node's containers. Probes stop while a pod moves, and start again with no failures counted
// wherever it runs next; a startup probe that has passed does not. A move thus never causes a restart.
type Manager struct {
	Node    string
	Runtime *pod.Runtime
	State   cluster.State
	Owner   *ownership.Owner
	Router  *routing.Router
	Changed *task.Signal
	Events  *events.Log
	Log     *slog.Logger

	limiter execLimiter
	meter   meter
	scanned bool // the first scan is done; containers found later have just started

	mu     sync.Mutex
	active map[string]*target // by container id
}

var _ driver.Probes = (*Manager)(nil)

// target is a container that is being probed.
type target struct {
	uid    string
	run    string // see runOf
	cancel context.CancelFunc
	done   chan struct{}

	inFlight sync.RWMutex // read-locked while a probe runs

	ready atomic.Pointer[bool] // nil until the probes have a result
}

func (x *target) setReady(ready bool) (changed bool) {
	was := x.ready.Swap(&ready)
	return was == nil || *was != ready
}

// runOf identifies a container's run. It includes the PID, since a stop resets the count of starts.
func runOf(s state.Pod, c pod.ContainerStatus) string {
	return fmt.Sprintf("%d in epoch %d, pid %d", c.Starts, s.Epoch, c.Pid)
}

// Run probes this node's containers until ctx ends, and then waits for the running probes.
func (m *Manager) Run(ctx context.Context) {
	m.limiter = newExecLimiter(runtime.NumCPU())
	task.Sleep(ctx, pollInterval) // recovery locks each pod at the start, and the first scan would miss it
	task.Loop{Wake: task.On(m.Changed.Watch(ctx)), Rest: pollInterval}.RunTimed(ctx, func(ctx context.Context) (again time.Duration, _ error) {
		want, here := map[string]bool{}, map[string]bool{}
		for _, s := range m.State.View().PodsAt(m.Node) {
			if here[s.UID] = true; !m.mayHaveProbes(s) {
				continue
			}
			again = pollInterval
			if _, ok := m.Owner.Owns(s); ok && !s.Deleting && !s.Stopped {
				m.sync(ctx, s, want)
			}
		}
		m.scanned = true
		m.stopWorkers(func(id string, _ *target) bool { return !want[id] })
		m.meter.keep(here)
		return again, nil
	})
	m.stopWorkers(func(string, *target) bool { return true })
}

func (m *Manager) mayHaveProbes(s state.Pod) bool {
	spec, err := m.Runtime.Spec(s.UID)
	return err != nil || slices.ContainsFunc(s.Containers, func(c state.Container) bool { return spec.Probes(c.Name) != pod.Probes{} })
}

// sync starts a worker for each running container of a pod that has probes and no current worker. It adds them to want.
func (m *Manager) sync(ctx context.Context, s state.Pod, want map[string]bool) {
	spec, err := m.Runtime.Spec(s.UID) // avoids parsing the manifest every second
	if err != nil {
		return
	}
	status, err := m.Runtime.Status(s.UID)
	if err != nil {
		return
	}
	for _, c := range status.Containers {
		p := spec.Probes(c.Name)
		if c.Phase != pod.Running || c.Pid == 0 || p == (pod.Probes{}) {
			continue
		}
		id, run := host.RootID(s.UID, c.Name), runOf(s, c)
		m.mu.Lock()
		now := m.active[id]
		m.mu.Unlock()
		if now != nil && now.run != run {
			m.stopWorkers(func(other string, _ *target) bool { return other == id })
			now = nil
		}
		want[id] = true
		if now == nil {
			m.startWorker(ctx, s, c, run, p)
		}
	}
}

// startWorker starts to probe a container, unless its pod is locked.
func (m *Manager) startWorker(ctx context.Context, s state.Pod, c pod.ContainerStatus, run string, p pod.Probes) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.Owner.Busy(s.UID) {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	tgt := &target{uid: s.UID, run: run, cancel: cancel, done: make(chan struct{})}
	if m.active == nil {
		m.active = map[string]*target{}
	}
	m.active[host.RootID(s.UID, c.Name)] = tgt
	w := worker{
		manager: m, pod: s, container: c.Name, startup: c.Startup, preexisting: !m.scanned, log: m.Log.With("pod", s.Name, "container", c.Name),
		execCost: new(execCost),
	}
	w.probe = func(ctx context.Context, probe *pod.Probe) error {
		release, err := m.limiter.acquire(ctx, &tgt.inFlight, probe)
		if err != nil {
			return err
		}
		defer release()
		if err := w.probeOnce(ctx, probe); err != nil || probe != p.Startup {
			return err
		}
		// Record it before the release, so that a checkpoint can't miss it.
		if err := m.Runtime.PassStartup(s.UID, c.Name, c.Starts); err != nil {
			w.log.Error("the startup probe may run again after a move or an agent restart", "err", err)
		}
		return nil
	}
	go func() {
		defer close(tgt.done)
		if p.PostStart != nil && w.startup == pod.StartupHook {
			if !w.awaitPostStart(ctx, &tgt.inFlight, p.PostStart, c.Starts) {
				return
			}
			w.startup = pod.StartupPending
		}
		w.run(ctx, p, func(ready bool) {
			if tgt.setReady(ready) {
				m.Changed.Notify()
			}
		})
	}()
}

// stopWorkers stops the selected workers, and waits for their running probes.
func (m *Manager) stopWorkers(which func(id string, tgt *target) bool) {
	var gone []*target
	m.mu.Lock()
	for id, tgt := range m.active {
		if which(id, tgt) {
			delete(m.active, id)
			gone = append(gone, tgt)
		}
	}
	m.mu.Unlock()
	for _, tgt := range gone {
		tgt.cancel()
	}
	for _, tgt := range gone {
		<-tgt.done
	}
}

// Stop ends the probes of a locked pod. CRIU can't dump a process that was started by exec.
func (m *Manager) Stop(uid string) {
	m.stopWorkers(func(_ string, tgt *target) bool { return tgt.uid == uid })
}

// Pause waits for a pod's running probes, and holds back new ones until resume is called. Readiness and failure counts are
// kept.
func (m *Manager) Pause(uid string) (resume func()) {
	var paused []*target
	m.mu.Lock()
	for _, tgt := range m.active {
		if tgt.uid == uid {
			paused = append(paused, tgt)
		}
	}
	m.mu.Unlock()
	for _, tgt := range paused {
		tgt.inFlight.Lock()
	}
	return func() {
		for _, tgt := range paused {
			tgt.inFlight.Unlock()
		}
	}
}

// Ready reports whether a running container is ready according to its probes. Until they have a result, the pod's committed
// readiness applies, so that neither a move nor an agent restart takes the pod out of its Services.
func (m *Manager) Ready(s state.Pod, c pod.ContainerStatus, p pod.Probes) bool {
	if p.Readiness == nil && p.Startup == nil && p.PostStart == nil {
		return true
	}
	m.mu.Lock()
	tgt := m.active[host.RootID(s.UID, c.Name)]
	m.mu.Unlock()
	if tgt != nil && tgt.run == runOf(s, c) {
		if ready := tgt.ready.Load(); ready != nil {
			return *ready
		}
	}
	return m.State.View().PodReady(s.UID)
}
