package transport

import (
	"context"
	"errors"
	"time"
)

// large marks the kind of a stream from [Transport.DialLarge].
const large Kind = 0x80

const (
	// largeBuffers is how many segments such a stream queues. Its writer has to see how fast they leave.
	largeBuffers = 4
	// tcpDialRTTs and tcpDialSlack limit how long it waits for TCP before it continues on QUIC.
	tcpDialRTTs  = 6
	tcpDialSlack = 200 * time.Millisecond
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
