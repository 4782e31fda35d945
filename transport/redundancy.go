package transport

import (
	"bytes"
	"context"
	"maps"
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

const (
	// copyFor is how long one request for redundancy lasts.
	copyFor = 5 * time.Second
	// copyRate and copyBurst limit the datagrams that are copied, in bytes, apart from those of the urgent lane.
	copyRate, copyBurst = 32 << 10, 64 << 10
	// lateCopy is the most that a third copy is delayed to get past a burst of losses.
	lateCopy = 25 * time.Millisecond
	// maxUrgent is the most bytes that take the urgent lane after one call of Expedite. Beyond it, a retransmission is faster than three copies.
	maxUrgent = 512 << 10
	// wantsCopies is the first byte of a heartbeat that asks the peer for redundancy.
	wantsCopies = 1
)

// Expedite keeps lost packets from delaying what is exchanged with a node in the next seconds. Both ends send small datagrams
// three times. On a lossy path the same goes for the next bytes of wide streams, up to the window that [Transport.Warm] has reached.
func (t *Transport) Expedite(node string) {
	p := t.path(node)
	p.copying.set(copyFor)
	for _, s := range t.sessionsWith(node) {
		s.requestCopies()
		if s.lane == urgentLane && s.alive() && p.lossy.active() {
			p.urgent.Store(int64(min(s.conn.ConnectionStats().CongestionWindow, maxUrgent)))
		}
	}
}

// takeUrgent reports whether n more bytes may take the urgent lane.
func (p *path) takeUrgent(n int) bool {
	return p.urgent.Load() >= int64(n) && p.copying.active() && p.urgent.Add(int64(-n)) >= 0
}

// requestCopies turns redundancy on at both ends. It doesn't block.
func (s *session) requestCopies() {
	s.transport.copier.enable(s, 0)
	select {
	case s.beatNow <- struct{}{}:
	default:
	}
}

// sendHeartbeat also renews a request for redundancy. Older agents ignore that.
func (s *session) sendHeartbeat() {
	payload := make([]byte, headerSize)
	if s.path.copying.active() {
		payload[0] = wantsCopies
		s.transport.copier.enable(s, 0)
	}
	_ = s.conn.SendDatagram(payload) // it fails only if the connection has ended
}

// readHeartbeats follows the peer's requests for redundancy until the connection ends.
func (s *session) readHeartbeats(ctx context.Context) {
	for {
		payload, err := s.conn.ReceiveDatagram(ctx)
		if err != nil {
			return
		}
		if s.peer != "" && len(payload) > 0 && payload[0] == wantsCopies {
			s.transport.copier.enable(s, 0)
		}
	}
}

// copier is a socket that sends some datagrams several times. QUIC ignores duplicates (RFC 9000, section 12.3). The second copy
// follows at once, so that the congestion controller doesn't notice a single loss either.
type copier struct {
	*coalesced
	limiter *rate.Limiter // of Config.BulkRate, or nil

	mu    sync.Mutex
	peers map[netip.AddrPort]*copyPlan
}

// copyPlan says what is copied to one address.
type copyPlan struct {
	path   *path
	until  time.Time
	late   time.Duration
	small  *rate.Limiter
	credit int // bytes that the urgent lane is about to send
}

// enable turns copying to the peer of s on. credit announces that many bytes on the urgent lane.
func (c *copier) enable(s *session, credit int) {
	addr, rtt := s.remote(), s.conn.ConnectionStats().MinRTT
	if rtt < shortPath {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	plan := c.peers[addr]
	if plan == nil {
		maps.DeleteFunc(c.peers, func(_ netip.AddrPort, old *copyPlan) bool { return time.Now().After(old.until) })
		plan = &copyPlan{small: rate.NewLimiter(copyRate, copyBurst)}
		c.peers[addr] = plan
	}
	plan.path, plan.until, plan.late = s.path, time.Now().Add(2*heartbeat), min(rtt/3, lateCopy)
	plan.credit += credit + credit/16 // with QUIC's headers
}

// decide returns the plan for a write of n bytes, and whether it is copied.
func (c *copier) decide(to *net.UDPAddr, n int) (copyPlan, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	addr := unmapped(to.AddrPort())
	plan := c.peers[addr]
	if plan == nil {
		return copyPlan{}, false
	}
	switch now := time.Now(); {
	case now.After(plan.until):
		delete(c.peers, addr)
		return copyPlan{}, false
	case plan.credit > 0:
		plan.credit -= n
		return *plan, true
	default:
		return *plan, (n < packetSize || plan.path.lossy.active()) && plan.small.AllowN(now, n)
	}
}

// WriteMsgUDP sends one datagram, or several of packetSize. quic-go uses this method if the socket has it.
func (c *copier) WriteMsgUDP(b, control []byte, to *net.UDPAddr) (n, controlN int, err error) {
	plan, copied := c.decide(to, len(b))
	if !copied {
		return c.coalesced.WriteMsgUDP(b, control, to)
	}
	for rest := b; len(rest) > 0; {
		datagram := rest[:min(len(rest), packetSize)]
		if _, _, err := c.coalesced.WriteMsgUDP(datagram, control, to); err != nil {
			return 0, 0, err
		}
		c.sendCopy(plan.path, datagram, control, to)
		rest = rest[len(datagram):]
	}
	b, control = bytes.Clone(b), bytes.Clone(control)
	time.AfterFunc(plan.late, func() { c.sendCopy(plan.path, b, control, to) })
	return len(b), len(control), nil
}

func (c *copier) sendCopy(p *path, b, control []byte, to *net.UDPAddr) {
	if _, _, err := c.coalesced.WriteMsgUDP(b, control, to); err != nil {
		return // it was only a copy
	}
	for left := len(b); left > 0; left -= packetSize {
		size := min(left, packetSize)
		p.wireSent.Add(int64(size + perPacketIPv4))
		if c.limiter != nil && size == packetSize {
			c.limiter.ReserveN(time.Now(), size) // later bulk data waits for it
		}
	}
}
