package sleeper

import (
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/internal/units"
	"github.com/drover-mesh/drover/state"
)

// roomTimeout is how long a pod waits for the leader to begin its move, if its node could run it after all.
const roomTimeout = 10 * time.Second

// claimRoom returns "" if a sleeping pod may wake here now, and otherwise why not. With mayMove it then asks the leader for another node.
//
// A node whose memory is only promised to others wakes the pod all the same if it can't move. One that really lacks it never does.
func (m *Manager) claimRoom(e *entry, p state.Pod, mayMove bool) (lack string) {
	v, ready := m.State.View(), m.Readiness()
	m.mu.Lock()
	defer m.mu.Unlock()
	if e.asleep == nil {
		return ""
	}
	lack = node.ReadMemory().Lacks(e.asleep.memory + m.stillLoading(e))
	if promised := m.promised(v, p); lack == "" && promised != "" {
		whole := p
		whole.Sleep = nil
		waits := mayMove && (e.needsRoom.IsZero() || time.Since(e.needsRoom) < roomTimeout)
		if waits && state.Schedule(v, state.Request{Pod: &whole, Ready: ready}).Node != "" {
			lack = promised
		} else {
			m.Events.Emit(events.Event{Type: events.Warning, Reason: "Overcommitted", Pod: p.Name, Series: "wake", Message: "it wakes here, although " + promised})
		}
	}
	if e.claims = lack == ""; !e.claims && mayMove && e.needsRoom.IsZero() {
		e.needsRoom = time.Now()
		m.Events.Emit(events.Event{Type: events.Normal, Reason: "NeedsRoom", Pod: p.Name, Series: "wake", Message: "it can't wake on " + m.Node.Name + ": " + lack})
		m.Changed.Notify()
	}
	return lack
}

// stillLoading returns the memory that the other waking pods have yet to take. The caller holds mu.
func (m *Manager) stillLoading(except *entry) (bytes int64) {
	for _, e := range m.pods {
		if e != except && e.claims && e.asleep != nil {
			bytes += e.asleep.memory
		}
	}
	return bytes
}

// promised says why a pod can't take back the memory that it has lent, or returns "". The caller holds mu.
func (m *Manager) promised(v state.View, p state.Pod) string {
	if p.Sleep == nil || !p.Sleep.Lends || p.Needs.Memory == 0 {
		return ""
	}
	taken := v.Allocations()[m.Node.Name].Requested.Memory
	for uid, e := range m.pods {
		other, _ := v.PodByUID(uid)
		switch {
		case other.Sleep != nil && other.Sleep.NeedsRoom && !e.claims: // it is about to leave
			taken -= other.Needs.Memory
		case other.LendsMemory() && e.claims && uid != p.UID: // the mesh has not learned of its wake yet
			taken += other.Needs.Memory
		}
	}
	n, _ := v.Node(m.Node.Name)
	if free := n.Capacity.Memory - taken; n.Capacity.Memory > 0 && free < p.Needs.Memory {
		return fmt.Sprintf("it requests %s of memory, and other pods have left %s", units.Size(p.Needs.Memory), units.Size(max(free, 0)))
	}
	return ""
}
