package gossip

import "time"

const (
	// leftGrace lets an agent restart. It is Kubernetes' default node-monitor-grace-period.
	leftGrace = 50 * time.Second
	// joinGrace lets a new agent hear of the live members.
	joinGrace = 15 * time.Second
)

// Lost reports whether a node's pods must be taken for gone. Dead is not enough to know: a host that was shut down stays Left, and
// a new agent never hears of those that died before it started.
func (m *Mesh) Lost(node string) bool { return m.lostAt(node, time.Now()) }

func (m *Mesh) lostAt(node string, now time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	member, heard := m.members[node]
	return member.State == Dead || member.State == Left && now.Sub(m.since[node]) >= leftGrace || !heard && now.Sub(m.opened) >= joinGrace
}
