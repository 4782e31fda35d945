package gossip

import (
	"slices"
	"time"

	"github.com/hashicorp/memberlist"
)

// rttSamples is how many probes [Mesh.RTT] considers.
const rttSamples = 3

// RTT returns the shortest round trip of the last few probes of a node, or 0 if none was answered yet. Every node probes all
// others in turn, also those to which it has no connection.
func (m *Mesh) RTT(node string) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.rtts[node]) == 0 {
		return 0
	}
	return slices.Min(m.rtts[node])
}

// pings implements [memberlist.PingDelegate].
type pings Mesh

func (*pings) AckPayload() []byte { return nil }

func (p *pings) NotifyPingComplete(node *memberlist.Node, rtt time.Duration, _ []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	recent := p.rtts[node.Name]
	p.rtts[node.Name] = append(recent[max(0, len(recent)-rttSamples+1):], rtt)
}
