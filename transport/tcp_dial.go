package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// tcpRetry is how long TCP is not tried after it has failed on a path where QUIC works.
	tcpRetry = time.Minute
	// tcpIdleBeats is after how many heartbeats an unused connection is closed.
	tcpIdleBeats = 30
	// tcpStallBeats is for how many heartbeats data may stay unacknowledged while QUIC works. It covers TCP's backoff after the
	// longest dropout that QUIC survives.
	tcpStallBeats = 8
)

// tcpPool holds the unused TCP connections to a peer. BBR remembers the path's rate, so they need no slow start.
type tcpPool struct {
	blocked period
	warning sync.Once

	mu   sync.Mutex
	idle []*tcpConn
}

// take returns the fastest unused connection of a session, or nil.
func (p *tcpPool) take(s *session) *tcpConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	var best *tcpConn
	for _, c := range p.idle {
		if c.session == s && c.ctx.Err() == nil && (best == nil || c.pacingRate() > best.pacingRate()) {
			best = c
		}
	}
	p.idle = slices.DeleteFunc(p.idle, func(c *tcpConn) bool { return c == best })
	return best
}

func (p *tcpPool) put(c *tcpConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.idleBeats = 0
	p.idle = append(slices.DeleteFunc(p.idle, func(c *tcpConn) bool { return c.ctx.Err() != nil }), c)
}

// age counts a heartbeat, and closes c if it has been unused for too many.
func (p *tcpPool) age(c *tcpConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.idleBeats++; c.idleBeats > tcpIdleBeats && slices.Contains(p.idle, c) {
		c.close(net.ErrClosed)
	}
}

// tcpConn is the sending end of a TCP connection, which carries one flow of a wide stream at a time. It ends with its QUIC
// session, which notices a dead or revoked peer for both.
type tcpConn struct {
	session   *session
	socket    *net.TCPConn
	tls       *tls.Conn
	ctx       context.Context //nolint:containedctx // the connection's
	close     context.CancelCauseFunc
	received  chan struct{} // the peer has read a flow to its end
	idleBeats int           // guarded by the pool

	mu   sync.Mutex
	info unix.TCPInfo // as last counted
}

// connectTCP returns an unused or new connection to the peer of s, or nil if TCP doesn't work.
func (s *session) connectTCP() *tcpConn {
	if c := s.path.tcp.take(s); c != nil || s.path.tcp.blocked.active() {
		return c
	}
	c, err := s.dialTCP()
	if err != nil {
		s.tcpFailed(err)
	}
	return c
}

// prepareTCP has an unused connection to a node made in the background, unless there is one.
func (t *Transport) prepareTCP(node string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for s := range t.sessions {
		if t.closed || s.peer != node || s.lane != bulkLane || !s.alive() {
			continue
		}
		t.wg.Go(func() {
			if c := s.connectTCP(); c != nil {
				s.path.tcp.put(c)
			}
		})
	}
}

// tcpFailed keeps transfers off TCP for a while, unless the whole link is down.
func (s *session) tcpFailed(err error) {
	if s.conn.Context().Err() != nil || !s.heardWithin(3*heartbeat) {
		return
	}
	missed := s.prefersTCP()
	if s.path.tcp.blocked.set(tcpRetry); !missed {
		return
	}
	s.path.tcp.warning.Do(func() {
		s.transport.config.Log.Warn("the link to a node loses packets and TCP is not available, so transfers are slow",
			"peer", s.peer, "err", err, "hint", fmt.Sprintf("open TCP port %d, and upgrade drover there", s.remote().Port()))
	})
}

func (s *session) dialTCP() (*tcpConn, error) {
	t := s.transport
	ctx, cancel := context.WithTimeout(s.conn.Context(), dialTimeout)
	defer cancel()
	dialer := tls.Dialer{NetDialer: &net.Dialer{Control: tuneSender}, Config: t.identity.Load().tlsConfig(s.peer, t)}
	if local := t.Addr().Addr(); !local.IsUnspecified() {
		dialer.NetDialer.LocalAddr = &net.TCPAddr{IP: local.AsSlice(), Zone: local.Zone()}
	}
	conn, err := dialer.DialContext(ctx, "tcp", s.remote().String())
	if err != nil {
		return nil, err
	}
	c := &tcpConn{session: s, tls: conn.(*tls.Conn), received: make(chan struct{}, 1)}
	c.socket = c.tls.NetConn().(*net.TCPConn)
	c.ctx, c.close = context.WithCancelCause(s.conn.Context())
	t.wg.Go(c.read)
	t.wg.Go(c.watch)
	return c, nil
}

// read receives the peer's responses, and notices when it closes the connection.
func (c *tcpConn) read() {
	for response := make([]byte, 1); ; {
		if _, err := io.ReadFull(c.tls, response); err != nil {
			c.close(err)
			return
		}
		if response[0] != accepted {
			c.close(errUnwanted)
			return
		}
		select {
		case c.received <- struct{}{}:
		default:
		}
	}
}

// watch closes the socket when the connection ends or stalls. TCP_USER_TIMEOUT would also fire for a peer that merely reads slowly.
func (c *tcpConn) watch() {
	defer c.socket.Close()
	_ = c.socket.SetLinger(0) // data that nobody waits for must not occupy the link
	tick := time.NewTicker(heartbeat)
	defer tick.Stop()
	for stalled, delivered := 0, uint32(0); ; {
		select {
		case <-c.ctx.Done():
			return
		case <-tick.C:
		}
		info := c.count()
		idle, linkDown := info.Unacked == 0 && info.Probes == 0, !c.session.heardWithin(2*heartbeat)
		if stalled++; info.Delivered != delivered || idle || linkDown {
			stalled, delivered = 0, info.Delivered
		}
		if stalled >= tcpStallBeats {
			c.close(errors.New("its data is not acknowledged"))
		}
		c.session.path.tcp.age(c)
	}
}

// count adds the connection's new traffic to its path, and returns its statistics.
func (c *tcpConn) count() unix.TCPInfo {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now, err := tcpInfo(c.socket); err == nil {
		p := c.session.path
		p.wireSent.Add(int64(now.Bytes_sent-c.info.Bytes_sent) + int64(now.Segs_out-c.info.Segs_out)*perSegment)
		if now.Total_retrans != c.info.Total_retrans {
			p.lossy.set(lossyFor)
			p.copying.set(copyFor) // control messages share those losses
		}
		c.info = *now
	}
	return c.info
}

func (c *tcpConn) pacingRate() uint64 { return c.count().Pacing_rate }

// finish ends the current flow, and waits until the peer has read all of it.
func (c *tcpConn) finish() error {
	if _, err := c.tls.Write(make([]byte, segmentHeader)); err != nil {
		return err
	}
	select {
	case <-c.received:
		c.count()
		return nil
	case <-c.ctx.Done():
		return context.Cause(c.ctx)
	}
}
