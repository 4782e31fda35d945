package gossip

import (
	"context"
	"net"
	"sync"
	"time"
)

// reprobeInterval is the pause between probes of a member that responds but that memberlist still considers dead.
const reprobeInterval = time.Second

// verifyFailures probes each member that memberlist declares dead, before watchers see it as Dead. memberlist's verdict can be
// stale: a suspicion raised during a partition expires after the link is back, or comes from a peer that is partitioned itself.
// The member would refute it within seconds, but no pod could move there in the meantime.
func (m *Mesh) verifyFailures(ctx context.Context) {
	for range m.Watch(ctx) {
		var all sync.WaitGroup
		for _, member := range m.suspects() {
			all.Go(func() { m.reprobe(ctx, member) })
		}
		all.Wait()
	}
}

func (m *Mesh) suspects() (members []Member) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name := range m.suspected {
		members = append(members, m.members[name])
	}
	return members
}

// reprobe marks a member Dead unless it responds. If it responds, a join shows it the verdict, and it stays suspected until it
// has refuted that.
func (m *Mesh) reprobe(ctx context.Context, member Member) {
	_, err := m.list.Ping(member.Node, net.UDPAddrFromAddrPort(member.Gossip))
	if err == nil {
		m.join(ctx, member.Gossip)
		select {
		case <-time.After(reprobeInterval):
		case <-ctx.Done():
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case !m.suspected[member.Node]:
	case err == nil:
		m.changed() // triggers another probe
	default:
		m.log.Warn("node does not answer: taken for dead", "node", member.Node, "site", member.Site)
		m.setState(member.Node, Dead)
	}
}
