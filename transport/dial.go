package transport

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"
)

// trustFor is how long after a peer's last packet Dial assumes that the peer is alive and does not wait for its response.
const trustFor = 3 * heartbeat / 2

// route identifies one connection: a node and a lane.
type route struct {
	node string
	lane int
}

// A lane numbers a connection to a node. Lanes above bulkLane carry the extra flows of wide streams.
const (
	controlLane = iota
	urgentLane  // for the bytes that follow Expedite. Only copied packets use it, so losses rarely shrink its window
	bulkLane
)

// opening holds the header of a new stream and the lane to open it on.
type opening struct {
	kind Kind
	id   flowID // shared by the flows of a wide stream; Warm puts its lane into the first byte
	lane int
}

func openingOf(kind Kind) opening {
	o := opening{kind: kind, lane: controlLane}
	if kind.bulk() {
		o.lane = bulkLane
	}
	if kind.wide() {
		_, _ = rand.Read(o.id[:]) // it never fails
	}
	return o
}

// dialling is a connection attempt: pending, established or failed. session and err are set when done closes.
type dialling struct {
	done    chan struct{}
	session *session
	err     error
}

// Dial opens a stream to a node. The caller closes it.
//
// If a packet arrived from the node recently, Dial returns at once and a refusal shows at the first Read. That is the case for
// every live connection older than a second or two. Otherwise Dial waits one round trip for the node's response, and reconnects
// if the existing connection turns out to be dead. It takes at most five seconds. Errors wrap [ErrUnreachable] (none of the
// caller's data was sent), [ErrRefused], a [ResetError], or ctx's error.
func (t *Transport) Dial(ctx context.Context, node string, kind Kind) (*Conn, error) {
	if !kind.valid() {
		return nil, fmt.Errorf("dialling node %s: there is no stream of %s", node, kind)
	}
	return t.open(ctx, node, openingOf(kind))
}

// DialBack is Dial for a transfer from the node to this one. If the node has warmed a connection to this node, the stream uses
// that connection and runs at the path's full speed from its first byte.
func (t *Transport) DialBack(ctx context.Context, node string, kind Kind) (*Conn, error) {
	if s := t.warmedBy(node); s != nil {
		if conn, err := s.open(ctx, openingOf(kind)); err == nil {
			return conn, nil
		}
	}
	return t.Dial(ctx, node, kind)
}

// warmedBy returns the connection that a node warmed most recently, or nil. It skips connections that are not known to be
// alive, and those that have been idle for long, because the node may be about to close them.
func (t *Transport) warmedBy(node string) (latest *session) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for s := range t.sessions {
		at := s.warmed.Load()
		lives := s.alive() && s.heardWithin(trustFor) && s.unused.Load() < rests/2
		if s.peer == node && at != nil && lives && (latest == nil || at.After(*latest.warmed.Load())) {
			latest = s
		}
	}
	return latest
}

func (t *Transport) open(ctx context.Context, node string, o opening) (*Conn, error) {
	bounded, cancel := context.WithTimeoutCause(ctx, dialTimeout, fmt.Errorf("no answer within %v", dialTimeout))
	defer cancel()
	conn, err := t.dial(bounded, node, o)
	if err != nil && !answered(err) && !errors.Is(ctx.Err(), context.Canceled) && t.config.Unreachable != nil {
		t.config.Unreachable(node)
	}
	switch {
	case err == nil:
		return conn, nil
	case t.ctx.Err() != nil:
		return nil, fmt.Errorf("dialling node %s: this transport is closed: %w", node, net.ErrClosed)
	case ctx.Err() != nil:
		return nil, fmt.Errorf("dialling node %s: %w", node, context.Cause(ctx))
	case answered(err):
		return nil, fmt.Errorf("dialling node %s: %w", node, err)
	case bounded.Err() != nil:
		err = context.Cause(bounded)
	}
	return nil, fmt.Errorf("dialling node %s: %w: %s", node, ErrUnreachable, explain(err))
}

// dial retries once if an existing or pending connection turns out to be dead.
func (t *Transport) dial(ctx context.Context, node string, o opening) (*Conn, error) {
	conn, known, err := t.tryDial(ctx, node, o)
	if err != nil && known && ctx.Err() == nil && !answered(err) {
		conn, _, err = t.tryDial(ctx, node, o)
	}
	if lost := new(lostError); errors.As(err, &lost) {
		err = lost.cause
	}
	return conn, err
}

func (t *Transport) tryDial(ctx context.Context, node string, o opening) (conn *Conn, known bool, err error) {
	s, known, err := t.session(ctx, route{node, o.lane})
	if err != nil {
		return nil, known, err
	}
	conn, err = s.open(ctx, o)
	if err == nil && (conn.Large() || !s.heardWithin(trustFor)) {
		if err = conn.awaitGreeting(ctx); err != nil {
			conn.Reset(codeClosed)
		}
	}
	if err == nil {
		return conn, known, nil
	}
	if ctx.Err() == nil && !answered(err) {
		s.broken.Store(true)
	}
	return nil, known, err
}

// answered reports whether err is a response from the peer, which means that the connection works.
func answered(err error) bool {
	var reset *ResetError
	return errors.Is(err, ErrRefused) || errors.As(err, &reset)
}

// session returns the connection of a route, and dials it if needed. known reports that it already existed or was pending.
func (t *Transport) session(ctx context.Context, r route) (s *session, known bool, err error) {
	t.mu.Lock()
	d := t.dialled[r]
	if d != nil && d.failed() {
		d = nil
	}
	known = d != nil
	if d == nil {
		if t.closed {
			t.mu.Unlock()
			return nil, false, net.ErrClosed
		}
		d = &dialling{done: make(chan struct{})}
		t.dialled[r] = d
		t.wg.Go(func() {
			defer close(d.done)
			d.session, d.err = t.connect(t.ctx, r) // the connection outlives the Dial that triggered it
		})
	}
	t.mu.Unlock()
	select {
	case <-d.done:
		return d.session, known, d.err
	case <-ctx.Done():
		return nil, known, context.Cause(ctx)
	}
}

func (d *dialling) failed() bool {
	select {
	case <-d.done:
		return d.err != nil || !d.session.alive()
	default:
		return false
	}
}

// connect dials a connection.
func (t *Transport) connect(ctx context.Context, r route) (*session, error) {
	addrs, err := t.addresses(r.node)
	if err != nil {
		return nil, err
	}
	return t.connectTo(ctx, r, addrs...)
}

func (t *Transport) connectTo(ctx context.Context, r route, addrs ...netip.AddrPort) (*session, error) {
	start := time.Now()
	conn, err := t.handshake(ctx, r.node, addrs)
	if err != nil {
		return nil, err
	}
	s := &session{transport: t, conn: conn, lane: r.lane, waits: rests}
	if r.lane > bulkLane {
		s.waits = flowIdleBeats
	}
	if s.subject, err = nameOf(conn.ConnectionState().TLS.PeerCertificates[0]); err != nil {
		return nil, err
	}
	s.peer = s.subject.node
	if !t.adopt(s) {
		return nil, net.ErrClosed
	}
	t.wg.Go(s.acceptStreams) // see DialBack
	t.config.Log.Debug("connected", "peer", r.node, "address", conn.RemoteAddr(), "lane", r.lane, "took", time.Since(start))
	return s, nil
}

// Probe makes a connection to a node and closes it at once. The handshake sends full packets in both directions, and updates
// [Transport.RTT]. It takes at most five seconds.
func (t *Transport) Probe(ctx context.Context, node string) error {
	s, err := t.connect(ctx, route{node, controlLane})
	if err != nil {
		return errors.New(explain(err))
	}
	s.close("it was only a probe")
	return nil
}
