package quorum

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/drover-mesh/drover/state"
)

// machine wraps the state machine for Raft (raft.FSM) and for a server's stream. It publishes each new view.
type machine struct {
	viewCache *viewCache
	committed func(Commit) // may be nil

	mu        sync.Mutex
	state     *state.Machine
	tail      tail
	takeovers takeovers
}

func newMachine(b *viewCache) *machine { return &machine{viewCache: b, state: state.New()} }

func (m *machine) view() state.View {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.View()
}

// after returns what was applied after at, see tail.
func (m *machine) after(at position) ([]entry, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.tail.after(at)
}

func (m *machine) pin(holder string, p pin) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.tail.pins == nil {
		m.tail.pins = map[string]pin{}
	}
	m.tail.pins[holder] = p
}

func (m *machine) leaseIndex(node string, at position) uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if index, ok := m.takeovers.leaseIndex(node, at); ok {
		return index
	}
	return m.state.View().Index()
}

// passed reports whether the machine remembers having been at that position.
func (m *machine) passed(at position) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.ContainsFunc(m.takeovers.milestones, func(s milestone) bool { return s.at == at })
}

// resultOf returns the result of an encoded proposal that was applied recently.
func (m *machine) resultOf(data []byte) (state.Result, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, e := range m.tail.entries {
		if bytes.Equal(e.data, data) {
			return e.result, true
		}
	}
	return state.Result{}, false
}

func positionOf(v state.View) position { return position{v.Index(), v.Latest()} }

// applied is what Apply returns to the leader's proposer.
type applied struct {
	result state.Result
	index  uint64 // of the view that has it
}

// apply decodes and applies a command. An error means that this agent is too old for it.
func (m *machine) apply(data []byte) (applied, error) { return m.applyAt(data, time.Time{}) }

// applyAt is apply for an entry that the leader appended at that time.
func (m *machine) applyAt(data []byte, at time.Time) (applied, error) {
	id, command, err := state.Decode(data)
	if err != nil {
		return applied{}, fmt.Errorf("%w; this agent is older than the mesh: upgrade it", err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	before := m.state.View()
	result := m.state.ApplyOnce(id, command)
	v := m.state.View()
	m.tail.add(entry{positionOf(v), data, result})
	m.takeovers.add(milestone{positionOf(v), losersOf(command, result, before)})
	m.viewCache.publish(v)
	if m.committed != nil && !at.IsZero() {
		m.committed(Commit{Command: command, Result: result, Before: before, After: v, At: at})
	}
	return applied{result, v.Index()}, nil
}

// set replaces the state.
func (m *machine) set(s *state.Machine) state.View {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state = s
	v := s.View()
	m.tail.reset(positionOf(v))
	m.takeovers = takeovers{[]milestone{{at: positionOf(v)}}}
	return v
}

// Apply implements raft.FSM. A leader only appends what it can decode, so an entry that this node can't decode comes from a newer
// version. Skipping it would make nodes disagree about ownership. Stopping is safer, because pods keep running without an agent.
func (m *machine) Apply(log *raft.Log) any {
	a, err := m.applyAt(log.Data, log.AppendedAt)
	if err != nil {
		panic(fmt.Sprintf("drover: entry %d of the mesh's log is not understood: %v", log.Index, err))
	}
	return a
}

// Snapshot implements raft.FSM.
func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	return snapshot{m.view()}, nil
}

// Restore implements raft.FSM.
func (m *machine) Restore(r io.ReadCloser) error {
	defer r.Close()
	fresh := state.New()
	if err := fresh.Restore(io.LimitReader(r, maxSnapshot)); err != nil {
		return err
	}
	m.viewCache.publish(m.set(fresh))
	return nil
}

// snapshot is a view that Raft persists while further commands are applied.
type snapshot struct{ view state.View }

// Persist implements raft.FSMSnapshot.
func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if err := s.view.Snapshot(sink); err != nil {
		_ = sink.Cancel() // the first error matters more
		return err
	}
	return sink.Close()
}

// Release implements raft.FSMSnapshot.
func (snapshot) Release() {}
