package transport

import (
	"context"
	"errors"
	"time"

	"github.com/drover-mesh/drover/internal/task"
)

// large marks the kind of a stream from [Transport.DialLarge].
const large Kind = 0x80

const (
	// largeBuffers is how many segments such a stream queues. Its writer has to see how fast they leave.
	largeBuffers = 4
	// tcpDialRTTs and tcpDialSlack limit how long it waits for TCP before it continues on QUIC.
	tcpDialRTTs  = 6
	tcpDialSlack = 200 * time.Millisecond
	// Raft's heartbeats wait behind a large stream's bytes in flight. So these are limited to what the path delivers in two round
	// trips plus largeQueue. The limit is at least minFlight, and doesn't apply once it reaches fastFlight.
	minFlight  = 4 << 10
	fastFlight = 32 << 10
	largeQueue = 100 * time.Millisecond
	// flightPoll is how often it then looks for room. The kernel has no event for that.
	flightPoll = 5 * time.Millisecond
)

// DialLarge is Dial for a stream of a control kind that will carry much data. The kind's usual listener gets it, but it is wide,
// and so leaves the control connection free. It also prefers TCP on any path: BBR keeps the queue of a thin link short, while QUIC's
// Reno fills it, and delays heartbeats and leases.
func (t *Transport) DialLarge(ctx context.Context, node string, kind Kind) (*Conn, error) {
	if !kind.valid() || kind.bulk() {
		return t.Dial(ctx, node, kind)
	}
	conn, err := t.open(ctx, node, openingOf(kind|large))
	if errors.Is(err, ErrRefused) { // by an older agent
		return t.open(ctx, node, opening{kind: kind, lane: bulkLane})
	}
	return conn, err
}

// Large reports whether the stream is from [Transport.DialLarge].
func (c *Conn) Large() bool { return c.kind&large != 0 }

// awaitTCP holds a large stream back while it dials, or QUIC's slow start would fill the queue meanwhile. s.writing is held.
func (s *spread) awaitTCP() {
	timeout := time.NewTimer(tcpDialSlack + tcpDialRTTs*s.main.session.conn.ConnectionStats().SmoothedRTT)
	defer timeout.Stop()
	select {
	case <-s.onTCP:
	case <-s.over:
	case <-timeout.C:
	}
}

// writeGently writes b, and keeps the queue of a slow path short.
func (c *tcpConn) writeGently(b []byte) (n int, err error) {
	for n < len(b) && err == nil {
		info, room := c.count(), len(b)-n
		horizon := 2*time.Duration(info.Min_rtt)*time.Microsecond + largeQueue
		if allowed := max(minFlight, int(float64(info.Delivery_rate)*horizon.Seconds())); allowed < fastFlight {
			room = min(room, allowed-int((info.Unacked-info.Sacked)*info.Snd_mss+info.Notsent_bytes))
		}
		if room < min(len(b)-n, minFlight/2) {
			err = task.Pause(c.ctx, flightPoll)
			continue
		}
		room, err = c.tls.Write(b[n : n+room])
		n += room
	}
	return n, err
}
