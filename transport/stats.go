package transport

import "time"

// What UDP (8 bytes) and IP without options add to a QUIC packet, in bytes.
const (
	perPacketIPv4 = 8 + 20
	perPacketIPv6 = 8 + 40
)

// Stats are totals since the transport was opened, over all connections with one peer.
type Stats struct {
	PayloadSent     int64 // bytes that users of streams wrote
	PayloadReceived int64 // bytes that users of streams read
	WireSent        int64 // bytes in IP packets, with all headers and retransmissions
	WireReceived    int64
	PacketsSent     int64 // of QUIC alone, like the next two
	PacketsReceived int64
	PacketsLost     int64
}

func (st *Stats) add(s *session) {
	c := s.conn.ConnectionStats()
	st.PayloadSent += s.payloadSent.Load()
	st.PayloadReceived += s.payloadReceived.Load()
	st.PacketsSent += int64(c.PacketsSent)
	st.PacketsReceived += int64(c.PacketsReceived)
	st.PacketsLost += int64(c.PacketsLost)
	header := s.perPacket()
	st.WireSent += int64(c.BytesSent + c.PacketsSent*header)
	st.WireReceived += int64(c.BytesReceived + c.PacketsReceived*header)
}

// Stats returns the traffic totals for a node.
func (t *Transport) Stats(node string) Stats {
	t.mu.Lock()
	defer t.mu.Unlock()
	var st Stats
	if past := t.past[node]; past != nil {
		st = *past
	}
	for s := range t.sessions {
		if s.peer == node {
			st.add(s)
		}
	}
	if p := t.paths[node]; p != nil {
		st.WireSent += p.wireSent.Load()
		st.WireReceived += p.wireReceived.Load()
	}
	return st
}

// processed returns the total number of datagrams that all connections have processed.
func (t *Transport) processed() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.closedPackets
	for s := range t.sessions {
		n += s.conn.ConnectionStats().PacketsReceived
	}
	return n
}

// BytesSent returns the bytes on the wire to a node since the transport was opened: Stats.WireSent.
func (t *Transport) BytesSent(node string) int64 { return t.Stats(node).WireSent }

// Rate returns the approximate throughput to a node in bytes per second, capped at Config.BulkRate, or 0 if it is unknown. It is what
// recent transfers or Measure have delivered. Until there are any, it is the estimate of Warm.
func (t *Transport) Rate(node string) float64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	var rate float64
	for s := range t.sessions {
		if s.peer == node {
			rate = max(rate, float64(s.warmRate.Load()))
		}
	}
	if p := t.paths[node]; p != nil {
		if delivered, steady := p.rate.get(time.Now()); steady || delivered > 0 && p.lossy.active() {
			rate = delivered
		}
	}
	if t.limiter != nil {
		rate = min(rate, float64(t.limiter.Limit()))
	}
	return rate
}

// RTT returns the smoothed round-trip time to a node. It takes the minimum over the node's connections, to exclude queues
// caused by this node's own bulk data. Without a connection it returns the value of the last one, or 0 if there never was one.
func (t *Transport) RTT(node string) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	var least time.Duration
	for s := range t.sessions {
		rtt := s.conn.ConnectionStats().SmoothedRTT
		if s.peer == node && rtt > 0 && (least == 0 || rtt < least) {
			least = rtt
		}
	}
	if least == 0 {
		return t.trips[node]
	}
	return least
}
