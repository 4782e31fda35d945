package gossip

import (
	"context"
	"net"
	"sync"
	"time"
)

// askAgain is the pause between two questions to a member that answers, and that memberlist has not taken back yet.
const askAgain = time.Second

// keepAsking asks each member that memberlist gives up once more, before anybody is told. Its verdict can be old: a suspicion from the
// time of a cut runs out after the link is back, or comes from a peer that is cut off itself. The member would refute it within
// seconds, but in those no pod could go there.
func (m *Mesh) keepAsking(ctx context.Context) {
	for range m.Watch(ctx) {
		var all sync.WaitGroup
		for _, member := range m.doubts() {
			all.Go(func() { m.ask(ctx, member) })
		}
		all.Wait()
	}
}

func (m *Mesh) doubts() (members []Member) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name := range m.doubted {
		members = append(members, m.members[name])
	}
	return members
}

// ask takes a member for dead unless it answers. One that does is shown the verdict, and stays in doubt until it has refuted it.
func (m *Mesh) ask(ctx context.Context, member Member) {
	_, err := m.list.Ping(member.Node, net.UDPAddrFromAddrPort(member.Gossip))
	if err == nil {
		m.join(ctx, member.Gossip)
		select {
		case <-time.After(askAgain):
		case <-ctx.Done():
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case !m.doubted[member.Node]:
	case err == nil:
		m.changed() // for another question
	default:
		m.log.Warn("node does not answer: taken for dead", "node", member.Node, "site", member.Site)
		m.become(member.Node, Dead)
	}
}
