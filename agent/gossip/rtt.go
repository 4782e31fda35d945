package gossip

import (
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"
)

const (
	// rttSamples is how many probes [Mesh.RTT] considers.
	rttSamples = 3
	// announceRounds is how often each member should hear of a change in this node's round trips.
	announceRounds = 3
	// rttsPerAck is how many round trips an ack may carry on average. In a large mesh some are always changing, so a node waits between
	// two announcements.
	rttsPerAck = 6
	// maxCoordinateError is the relative error above which a coordinate gives no estimate. A new one starts at 1.5.
	maxCoordinateError = 0.5
)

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

// Distances is a snapshot of what gossip knows about the round trips between any two nodes.
type Distances struct{ acks map[string]ack }

// Distances returns this node's knowledge, and what each node has sent with its last answer to a probe.
func (m *Mesh) Distances() Distances {
	m.mu.Lock()
	defer m.mu.Unlock()
	acks := maps.Clone(m.acks)
	acks[m.config.Node] = m.ownAck(len(m.rtts))
	return Distances{acks}
}

// Measured returns the round trip that one node has measured to another, or 0.
func (d Distances) Measured(from, to string) time.Duration { return d.acks[from].rtts[nameHash(to)] }

// Estimated returns the distance between the network coordinates of two nodes, or 0 until both have converged.
func (d Distances) Estimated(a, b string) time.Duration {
	x, y := d.acks[a].coordinate, d.acks[b].coordinate
	if x == nil || y == nil || max(x.Error, y.Error) > maxCoordinateError {
		return 0
	}
	return x.DistanceTo(y)
}

// ownAck has the round trips to at most limit live nodes. It takes those whose names follow this node's, in a ring, so that the
// acks of all nodes cover as many pairs as possible. The caller holds m.mu.
func (m *Mesh) ownAck(limit int) ack {
	a := ack{coordinate: m.vivaldi.GetCoordinate(), rtts: map[uint32]time.Duration{}, clock: uint32(time.Now().Unix())}
	names := slices.Sorted(maps.Keys(m.rtts))
	next, _ := slices.BinarySearch(names, m.config.Node)
	for _, name := range slices.Concat(names[next:], names[:next]) {
		if len(a.rtts) < limit && m.members[name].State == Alive {
			a.rtts[nameHash(name)] = slices.Min(m.rtts[name])
		}
	}
	return a
}

// pings implements [memberlist.PingDelegate].
type pings Mesh

func (p *pings) AckPayload() []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	a := (*Mesh)(p).ownAck(maxAckRTTs)
	if p.overdrawn == 0 && !maps.EqualFunc(a.rtts, p.announced, similar) {
		p.repeats = 0
	}
	if p.repeats <= len(p.members) { // enough rounds are left for every member to hear of these
		p.announced = a.rtts
	}
	if p.repeats++; p.repeats <= announceRounds*len(p.members) {
		p.overdrawn += len(a.rtts)
		if !maps.EqualFunc(a.rtts, p.announced, similar) {
			p.announced = nil // members now disagree, so another announcement is due even if the change passes
		}
	} else if p.oneVersion() { // an idle node's acks must not grow with the mesh
		a.rtts = nil
	}
	p.overdrawn = min(max(0, p.overdrawn-rttsPerAck), announceRounds*len(p.members)*maxAckRTTs)
	return a.encode()
}

// oneVersion rules out older agents, which forget the round trips that an ack leaves out.
func (p *pings) oneVersion() bool {
	for _, m := range p.members {
		if m.State == Alive && m.Version != p.config.Version {
			return false
		}
	}
	return true
}

func similar(a, b time.Duration) bool { return (a - b).Abs() <= max(b/10, 3*time.Millisecond) }

func (p *pings) NotifyPingComplete(node *memberlist.Node, rtt time.Duration, payload []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	recent := p.rtts[node.Name]
	p.rtts[node.Name] = append(recent[max(0, len(recent)-rttSamples+1):], rtt)
	a, ok := decodeAck(payload) // an older agent sends none
	if a.received = time.Now(); ok && len(a.rtts) == 0 {
		a.rtts = p.acks[node.Name].rtts
	}
	p.acks[node.Name] = a
	if ok {
		_, _ = p.vivaldi.Update(node.Name, a.coordinate, rtt) // it only refuses a round trip of over 10 s
	}
}
