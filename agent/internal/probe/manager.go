package probe

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/driver/host"
	"github.com/drover-mesh/drover/agent/internal/network"
	"github.com/drover-mesh/drover/agent/internal/ownership"
	"github.com/drover-mesh/drover/agent/internal/task"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

// Manager puts their probes to the containers of this node. They are suspended while a pod moves, and begin anew wherever it
// runs next, with nothing counted against it: a move is never the reason for a restart.
type Manager struct {
	Runtime *pod.Runtime
	State   cluster.State
	Owner   *ownership.Owner
	Router  *network.Router
	Log     *slog.Logger
	limiter execLimiter

	scanned bool // at all pods, once: containers that are found from then on have just begun

	mu     sync.Mutex
	active map[string]*target // by container id
}

// target is a container that is being asked.
type target struct {
	uid    string
	run    string // which run of the container, where
	cancel context.CancelFunc
	done   chan struct{}

	asking sync.RWMutex // held for reading while a question is open

	mu    sync.Mutex
	ready bool
}

func (x *target) setReady(ready bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.ready = ready
}

// Run asks the containers that run here until ctx ends; then it waits for what it has begun.
func (m *Manager) Run(ctx context.Context) {
	m.limiter = newExecLimiter(runtime.NumCPU())
	for task.Sleep(ctx, pollInterval) {
		want := map[string]bool{}
		for _, s := range m.State.View().Pods() {
			if _, ok := m.Owner.Owns(s); ok && !s.Deleting && !s.Stopped {
				m.sync(ctx, s, want)
			}
		}
		m.scanned = true
		m.drop(func(id string, _ *target) bool { return !want[id] })
	}
	m.drop(func(string, *target) bool { return true })
}

// sync begins to ask the containers of a pod that are not being asked yet.
func (m *Manager) sync(ctx context.Context, s state.Pod, want map[string]bool) {
	spec, err := m.Runtime.Spec(s.UID) // its manifest need not be parsed each second
	if err != nil {
		return
	}
	status, err := m.Runtime.Status(s.UID)
	if err != nil {
		return
	}
	for _, c := range status.Containers {
		p := spec.Manifest.Probes(c.Name)
		if c.Phase != pod.Running || c.Pid == 0 || p == (pod.Probes{}) {
			continue
		}
		id, run := host.RootID(s.UID, c.Name), fmt.Sprintf("%d in epoch %d", c.Starts, s.Epoch)
		m.mu.Lock()
		now := m.active[id]
		m.mu.Unlock()
		if now != nil && now.run != run {
			m.drop(func(other string, _ *target) bool { return other == id })
			now = nil
		}
		want[id] = true
		if now == nil {
			m.begin(ctx, s, c.Name, run, p)
		}
	}
}

// begin asks one container, unless somebody has just claimed its pod.
func (m *Manager) begin(ctx context.Context, s state.Pod, container, run string, p pod.Probes) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.Owner.Busy(s.UID) {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	one := &target{uid: s.UID, run: run, cancel: cancel, done: make(chan struct{})}
	if m.active == nil {
		m.active = map[string]*target{}
	}
	m.active[host.RootID(s.UID, container)] = one
	a := worker{manager: m, pod: s, container: container, found: !m.scanned, log: m.Log.With("pod", s.Name, "container", container)}
	a.put = func(ctx context.Context, p *pod.Probe) error {
		over, err := m.limiter.open(ctx, &one.asking, p)
		if err != nil {
			return err
		}
		defer over()
		return a.ask(ctx, p)
	}
	go func() {
		defer close(one.done)
		a.run(ctx, p, one.setReady)
	}()
}

// drop ends the asking of some containers and waits until no question to them is open.
func (m *Manager) drop(which func(id string, one *target) bool) {
	var gone []*target
	m.mu.Lock()
	for id, one := range m.active {
		if which(id, one) {
			delete(m.active, id)
			gone = append(gone, one)
		}
	}
	m.mu.Unlock()
	for _, one := range gone {
		one.cancel()
	}
	for _, one := range gone {
		<-one.done
	}
}

// Stop ends all questions to a pod that somebody has claimed. CRIU can't take along a program that was started by exec.
func (m *Manager) Stop(uid string) {
	m.drop(func(_ string, one *target) bool { return one.uid == uid })
}

// Pause waits until no question to a pod is open, and lets none begin before goOn is called. Nothing that is known of its containers changes.
func (m *Manager) Pause(uid string) (goOn func()) {
	var paused []*target
	m.mu.Lock()
	for _, one := range m.active {
		if one.uid == uid {
			paused = append(paused, one)
		}
	}
	m.mu.Unlock()
	for _, one := range paused {
		one.asking.Lock()
	}
	return func() {
		for _, one := range paused {
			one.asking.Unlock()
		}
	}
}

// Ready says whether a container that runs can serve, as far as its probes tell.
func (m *Manager) Ready(s state.Pod, container string, p pod.Probes) bool {
	if p.Readiness == nil && p.Startup == nil {
		return true
	}
	m.mu.Lock()
	one := m.active[host.RootID(s.UID, container)]
	m.mu.Unlock()
	if one == nil {
		return false
	}
	one.mu.Lock()
	defer one.mu.Unlock()
	return one.ready
}

// pollInterval is how often the set of running containers is checked.
const pollInterval = time.Second

var _ driver.Probes = (*Manager)(nil)
