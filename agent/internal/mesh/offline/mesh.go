package offline

import (
	"context"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/state"
)

// After is how long a starting node tries to reach a quorum before it works without one.
const After = 5 * time.Second

// Mesh is the committed state, except between Begin and the first Sync: then it is the last saved one. Only what runs this node's own pods
// and their network may use it. Nothing may be deleted for its absence from that state.
type Mesh struct {
	cluster.State
	Node    string
	Records *Records

	mu       sync.Mutex
	ended    bool
	view     state.View
	saved    time.Time // zero unless the node is offline
	watchers sync.Map  // of the channels of Watch
}

// Begin switches to a state that was saved at that time. It returns false if that is useless, or after a Sync.
func (m *Mesh) Begin(v state.View, saved time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, member := v.Node(m.Node); m.ended || !member || saved.IsZero() {
		return false
	}
	m.view, m.saved = v, saved
	m.notify()
	return true
}

// end switches to the committed state for good. That must be current.
func (m *Mesh) end() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.ended {
		m.ended, m.view, m.saved = true, state.View{}, time.Time{}
		m.notify()
	}
}

func (m *Mesh) notify() {
	for ch := range m.watchers.Range {
		signal(ch.(chan struct{}))
	}
}

// Saved returns when the state in use was saved, or zero if the node is not offline.
func (m *Mesh) Saved() time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.saved
}

// View implements [cluster.State].
func (m *Mesh) View() state.View {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.saved.IsZero() {
		return m.State.View()
	}
	return m.view
}

// Sync implements [cluster.State].
func (m *Mesh) Sync(ctx context.Context) error {
	err := m.State.Sync(ctx)
	if err == nil {
		m.end()
	}
	return err
}

// Watch implements [cluster.State].
func (m *Mesh) Watch(ctx context.Context) <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	committed := m.State.Watch(ctx)
	if m.ended {
		return committed
	}
	both := make(chan struct{}, 1)
	m.watchers.Store(both, nil)
	go func() {
		defer m.watchers.Delete(both)
		for {
			select {
			case <-ctx.Done():
				return
			case <-committed:
				signal(both)
			}
		}
	}()
	return both
}

// Waits says why this node must leave one of its pods as it is until it reaches the mesh, or returns "".
func (m *Mesh) Waits(p state.Pod) string {
	if m.Saved().IsZero() {
		return ""
	}
	switch _, proven := m.Records.of(p); {
	case p.NeedsLease():
		return "it waits for the mesh: it may have failed over to another node"
	case !proven || !m.View().Exclusive(m.Node, p):
		return "it waits for the mesh: it may have been moved, stopped or removed"
	}
	return ""
}

// Committed is a Mesh that never shows the saved state. After its Sync, neither does the Mesh.
type Committed struct{ *Mesh }

// View implements [cluster.State].
func (c Committed) View() state.View { return c.State.View() }

// Local is a Mesh that applies commands to the saved state while the node is offline. It is for the readiness of its pods.
type Local struct{ *Mesh }

// Propose implements [cluster.State].
func (l Local) Propose(ctx context.Context, c state.Command) (r state.Result, err error) {
	l.mu.Lock()
	if l.saved.IsZero() {
		l.mu.Unlock()
		return l.State.Propose(ctx, c)
	}
	defer l.mu.Unlock()
	l.view, r = l.view.Try(c)
	l.notify()
	return r, nil
}

// Sync implements [cluster.State].
func (l Local) Sync(ctx context.Context) error {
	if l.Saved().IsZero() {
		return l.State.Sync(ctx)
	}
	return nil
}

// Announced is a Mesh without the waiting pods that a reboot has ended. Their addresses may be another node's by now.
type Announced struct {
	*Mesh
	Present func(uid string) bool
}

// View implements [cluster.State].
func (a Announced) View() state.View {
	v := a.Mesh.View()
	for _, p := range v.PodsAt(a.Node) {
		if a.Waits(p) != "" && !a.Present(p.UID) {
			v = v.WithoutPod(p.Name)
		}
	}
	return v
}
