package gossip

import "time"

// ClockOffsets returns by how much this node's wall clock is ahead of each live node's, to within a few seconds. Gossip needs no
// certificate, so this works when a wrong clock prevents all other connections. Older agents are left out.
func (m *Mesh) ClockOffsets() map[string]time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	offsets := map[string]time.Duration{}
	for node, a := range m.acks {
		if a.clock != 0 && m.members[node].State == Alive {
			offsets[node] = time.Since(time.Unix(int64(a.clock), 0)) - time.Since(a.received)
		}
	}
	return offsets
}
