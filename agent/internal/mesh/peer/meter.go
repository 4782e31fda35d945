package peer

import (
	"slices"
	"sync"
	"sync/atomic"
)

// wireCounter counts all bytes that were sent to a node, with headers and retransmissions.
type wireCounter interface {
	BytesSent(node string) int64
}

// Meter divides the bytes on the wire to each node among the moves to it. Parallel moves share packets, so it goes by what each
// has written: a share is an estimate, but no byte counts twice. The zero value is ready to use.
type Meter struct {
	mu    sync.Mutex
	links map[string]*meteredLink // by node
}

// meteredLink holds the open shares of one node.
type meteredLink struct {
	total func() int64

	mu      sync.Mutex
	divided int64 // the part of total that is accounted for
	shares  []*Share
}

// Share is one move's part of the bytes on the wire.
type Share struct {
	link   *meteredLink
	queued atomic.Int64 // written, but not yet seen on the wire
	sent   int64        // guarded by link.mu
}

// Open starts a share of what is sent to a node from now on. The caller closes it.
func (m *Meter) Open(wire wireCounter, node string) *Share {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.links == nil {
		m.links = map[string]*meteredLink{}
	}
	if m.links[node] == nil {
		m.links[node] = &meteredLink{total: func() int64 { return wire.BytesSent(node) }}
	}
	s := &Share{link: m.links[node]}
	s.link.mu.Lock()
	defer s.link.mu.Unlock()
	s.link.divide()
	s.link.shares = append(s.link.shares, s)
	return s
}

// Close leaves later bytes to the other shares.
func (s *Share) Close() {
	s.link.mu.Lock()
	defer s.link.mu.Unlock()
	s.link.divide()
	s.link.shares = slices.DeleteFunc(s.link.shares, func(other *Share) bool { return other == s })
}

// bytes returns the size of the share so far.
func (s *Share) bytes() int64 {
	s.link.mu.Lock()
	defer s.link.mu.Unlock()
	s.link.divide()
	return s.sent
}

// divide hands out the new bytes in proportion to the queued ones, or evenly if there are none. l.mu is held.
func (l *meteredLink) divide() {
	left := max(0, l.total()-l.divided)
	l.divided += left
	weights, sum := make([]int64, len(l.shares)), int64(0)
	for i, s := range l.shares {
		weights[i] = s.queued.Load() + 1
		sum += weights[i]
	}
	for i, s := range l.shares {
		part := int64(float64(weights[i]) / float64(sum) * float64(left))
		s.sent += part
		s.queued.Add(-min(part, weights[i]-1))
		left, sum = left-part, sum-weights[i]
	}
}
