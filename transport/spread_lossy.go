package transport

import (
	"context"
	"errors"
	"time"
)

const (
	// tcpFrom is how many bytes a stream sends on a lossy path before it asks for TCP. Requests and responses stay below it.
	tcpFrom = 32 << 10
	// veryLongPath is the round-trip time from which a stream doesn't wait for the first loss: that would take seconds.
	veryLongPath = 400 * time.Millisecond
	// tcpTrain is the most segments in one write to TCP.
	tcpTrain = 4
	// tcpGrace is how long the TCP flow of an aborted stream may take to end in order, which keeps its connection usable.
	tcpGrace = 2 * time.Second
)

// prefersTCP reports whether large transfers should leave this connection.
func (s *session) prefersTCP() bool {
	return (s.path.lossy.active() || s.conn.ConnectionStats().MinRTT >= veryLongPath) && !s.path.tcp.blocked.active()
}

// considerTCP moves the stream to TCP if that suits its path. QUIC carries it until a connection is there. s.writing is held.
func (s *spread) considerTCP() {
	session := s.main.session
	from := tcpFrom
	if s.main.Large() {
		from = minFlight
	}
	if s.sent < from || s.wantsTCP.Load() {
		return
	}
	if s.main.Large() && !session.path.tcp.blocked.active() {
		defer s.awaitTCP()
	} else if !session.prefersTCP() {
		return
	}
	s.wantsTCP.Store(true)
	s.dialledTCP = time.Now()
	s.carriers.Add(1)
	abandoned := context.AfterFunc(s.joining, s.carriers.Done) // the end of the stream must not wait for a dial
	session.transport.wg.Go(func() {
		c := session.connectTCP()
		switch wanted := abandoned(); {
		case c != nil && wanted:
			s.useTCP(c)
		case c != nil:
			session.path.tcp.put(c)
		case wanted:
			s.wantsTCP.Store(false)
			s.carriers.Done()
		}
	})
}

// leavesQUIC reports whether TCP carries the stream, or is about to. A dial that takes longer is probably filtered.
func (s *spread) leavesQUIC() bool {
	select {
	case <-s.onTCP:
		return true
	default:
		return time.Since(s.dialledTCP) < 4*s.main.session.conn.ConnectionStats().SmoothedRTT
	}
}

// useTCP sends the rest of the stream on c.
func (s *spread) useTCP(c *tcpConn) {
	session := s.main.session
	session.streams.Add(1) // the session must outlive the data in flight
	defer session.streams.Add(-1)
	close(s.onTCP)
	finished := make(chan struct{})
	defer close(finished)
	session.transport.wg.Go(func() { s.superviseTCP(c, finished) })

	write := c.tls.Write
	if s.main.Large() {
		write = c.writeGently
	}
	begun, delivered := false, c.count().Delivered
	err := s.pump(nil, func() int { return tcpTrain }, func(train []byte) (int64, error) {
		if !begun {
			begun, train = true, append(s.id[:len(s.id):len(s.id)], train...)
		}
		if _, err := s.main.paced(write, train, s.over); err != nil {
			return 0, err
		}
		info, before := c.count(), delivered
		delivered = info.Delivered
		return int64(delivered-before) * int64(info.Snd_mss), nil
	})
	if err != nil {
		s.failTCP(c, err) // before the end marker can be sent
	}
	s.carriers.Done()
	if err == nil && begun {
		if err = c.finish(); err != nil {
			s.failTCP(c, err)
		}
	}
	if err == nil {
		session.path.tcp.put(c)
	}
}

// superviseTCP ends a stream whose connection has failed, and a connection whose stream has failed.
func (s *spread) superviseTCP(c *tcpConn, finished <-chan struct{}) {
	var grace <-chan time.Time
	for quic, over := s.main.stream.Context().Done(), s.over; ; {
		select {
		case <-finished:
			return
		case <-c.ctx.Done():
			s.failTCP(c, context.Cause(c.ctx))
			return
		case <-quic: // no write on QUIC would notice that the peer has stopped reading
			quic = nil
			s.abortIfStopped()
		case <-over:
			over, grace = nil, time.After(tcpGrace)
		case <-grace:
			c.close(s.failure)
		}
	}
}

// abortIfStopped aborts a stream whose QUIC flow has ended before the end marker.
func (s *spread) abortIfStopped() {
	if ctx := s.main.stream.Context(); ctx.Err() != nil && !s.complete.Load() {
		s.abort(s.main.streamError(context.Cause(ctx)), codeAborted)
	}
}

// failTCP handles a flow that may have lost segments. Only the end of the QUIC session tells the peer that for certain: it may have
// the end marker already. Resumable streams then continue on QUIC.
func (s *spread) failTCP(c *tcpConn, err error) {
	if c.close(err); errors.Is(context.Cause(c.ctx), errUnwanted) {
		s.abort(&ResetError{Peer: s.main.Peer(), Code: codeClosed}, codeAborted)
	}
	s.abortIfStopped()
	select {
	case <-s.over:
	default:
		s.main.session.tcpFailed(context.Cause(c.ctx))
		s.main.session.close("its TCP connection failed")
		s.abort(&lostError{peer: s.main.Peer(), cause: err}, codeAborted)
	}
}

// openUrgent adds a flow on the urgent lane, or returns nil. It dials nothing.
func (s *spread) openUrgent() *Conn {
	for _, session := range s.main.session.transport.sessionsWith(s.main.Peer()) {
		if session.lane != urgentLane || !session.alive() || !session.heardWithin(3*heartbeat) {
			continue
		}
		if c, err := session.open(s.main.stream.Context(), opening{kind: flow, id: s.id}); err == nil {
			s.addFlow(c)
			return c
		}
	}
	return nil
}
