package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"
	"golang.org/x/time/rate"
)

// Conn is one stream to a node. It is a [net.Conn] whose two directions can be closed separately.
type Conn struct {
	session *session
	stream  *quic.Stream
	kind    Kind
	limiter *rate.Limiter // nil: not paced

	// spread and gather write and read the flows of a wide stream. They are nil for other kinds.
	spread *spread
	gather *gather

	greetMu sync.Mutex
	greeted atomic.Bool // the peer has accepted the stream

	writeMu  sync.Mutex // held during Write
	deadline atomic.Pointer[time.Time]
	closed   atomic.Bool
	closing  chan struct{} // closed by Close
}

var _ net.Conn = (*Conn)(nil)

func newConn(s *session, stream *quic.Stream, kind Kind) *Conn {
	c := &Conn{session: s, stream: stream, kind: kind, closing: make(chan struct{})}
	s.streams.Add(1)
	s.unused.Store(0)
	if kind.bulk() {
		c.limiter = s.transport.limiter
	}
	return c
}

// accept is newConn for an incoming stream.
func accept(s *session, stream *quic.Stream, kind Kind) *Conn {
	c := newConn(s, stream, kind)
	c.greeted.Store(true)
	return c
}

// Peer returns the name of the node at the other end, as proven by its certificate. It returns "" for a joining host, which has
// no certificate yet.
func (c *Conn) Peer() string { return c.session.peer }

// Generation returns the generation of the peer's certificate.
func (c *Conn) Generation() uint64 { return c.session.subject.generation }

// LocalAddr returns this node's UDP address.
func (c *Conn) LocalAddr() net.Addr { return c.session.conn.LocalAddr() }

// RemoteAddr returns the peer's UDP address.
func (c *Conn) RemoteAddr() net.Addr { return c.session.conn.RemoteAddr() }

// Read reads what the peer wrote. It returns io.EOF only if the peer closed the stream, or its write direction, cleanly.
// Otherwise the stream ends with [ErrLost], [ErrRefused] or a [ResetError].
func (c *Conn) Read(p []byte) (int, error) {
	if c.gather != nil {
		return c.gather.Read(p)
	}
	n, err := c.receive(p)
	c.session.payloadReceived.Add(int64(n))
	c.session.carried(c.kind, n)
	return n, err
}

// receive reads directly from the QUIC stream.
func (c *Conn) receive(p []byte) (int, error) {
	if !c.greeted.Load() {
		if err := c.greet(); err != nil {
			return 0, err
		}
	}
	n, err := c.stream.Read(p)
	if n > 0 {
		c.session.heard()
	}
	return n, c.streamError(err)
}

// greet reads the peer's response to the stream header. It can be retried after a deadline error.
func (c *Conn) greet() error {
	c.greetMu.Lock()
	defer c.greetMu.Unlock()
	if c.greeted.Load() {
		return nil
	}
	var answer [1]byte
	if n, err := c.stream.Read(answer[:]); n == 0 {
		return c.streamError(err)
	}
	if answer[0] != accepted {
		c.Reset(codeAborted)
		return fmt.Errorf("%w: node %s answered %#x to a %s stream", ErrRefused, c.Peer(), answer[0], c.kind)
	}
	c.session.heard()
	c.greeted.Store(true)
	return nil
}

func (c *Conn) awaitGreeting(ctx context.Context) error {
	stop := context.AfterFunc(ctx, func() { _ = c.stream.SetReadDeadline(time.Unix(1, 0)) })
	err := c.greet()
	if !stop() && err == nil {
		err = context.Cause(ctx) // the AfterFunc may set the deadline at any moment, so the stream is unusable
	}
	return err
}

// Write sends p. Bulk and wide streams wait for their share of Config.BulkRate. A successful Write does not mean that the data
// has arrived.
func (c *Conn) Write(p []byte) (n int, err error) {
	if c.spread != nil {
		return c.spread.Write(p)
	}
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	n, err = c.send(p, c.closing)
	c.session.payloadSent.Add(int64(n))
	c.session.carried(c.kind, n)
	return n, err
}

// send writes directly to the QUIC stream. Closing stop ends a wait for the rate limiter.
func (c *Conn) send(p []byte, stop <-chan struct{}) (n int, err error) {
	if c.session.lane == urgentLane && !c.kind.wide() { // an older peer may choose this connection for DialBack
		c.session.transport.copier.enable(c.session, len(p))
	}
	return c.paced(func(chunk []byte) (int, error) {
		n, err := c.stream.Write(chunk)
		return n, c.streamError(err)
	}, p, stop)
}

// paced passes p to write as fast as the rate limiter allows.
func (c *Conn) paced(write func([]byte) (int, error), p []byte, stop <-chan struct{}) (n int, err error) {
	for {
		chunk := p[n:]
		if c.limiter != nil && len(chunk) > 0 {
			chunk = chunk[:min(len(chunk), c.limiter.Burst())]
			if err := c.pace(len(chunk), stop); err != nil {
				return n, err
			}
		}
		wrote, err := write(chunk)
		n += wrote
		if err != nil || n == len(p) {
			return n, err
		}
	}
}

// pace waits until n bytes may be sent. It fails early if stop closes, the write deadline passes or the stream ends.
func (c *Conn) pace(n int, stop <-chan struct{}) error {
	reservation := c.limiter.ReserveN(time.Now(), n)
	wait := reservation.Delay()
	if wait == 0 {
		return nil
	}
	var timeout <-chan time.Time
	if deadline := c.deadline.Load(); deadline != nil && !deadline.IsZero() {
		if left := time.Until(*deadline); left < wait {
			timeout = time.After(left)
		}
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-timeout:
		reservation.Cancel()
		return os.ErrDeadlineExceeded
	case <-stop:
		reservation.Cancel()
		return net.ErrClosed
	case <-c.stream.Context().Done():
		reservation.Cancel()
		return c.streamError(context.Cause(c.stream.Context()))
	}
}

// bulkChunk is how much a bulk stream sends at a time: 10 ms' worth.
func bulkChunk(bytesPerSecond int64) int {
	return int(min(max(bytesPerSecond/100, 1200), 1<<20))
}

// CloseWrite closes the write direction. The peer reads the data written so far, then io.EOF.
func (c *Conn) CloseWrite() error {
	if c.spread != nil {
		c.spread.end()
		return nil
	}
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	return c.streamError(c.stream.Close())
}

// Close ends the stream cleanly. Data already written is still delivered while the connection is up, and then the peer reads
// io.EOF. Data from the peer is discarded and the peer's writes fail. If Close interrupts a Write, the peer reads a
// [ResetError] instead of io.EOF. Closing twice is harmless.
func (c *Conn) Close() error {
	if !c.markClosed() {
		return nil
	}
	if c.spread != nil {
		c.gather.close()
		c.spread.close()
		c.stream.CancelRead(codeClosed)
		return nil
	}
	if !c.writeMu.TryLock() {
		c.stream.CancelWrite(codeAborted) // wakes the Write
		c.writeMu.Lock()
	}
	defer c.writeMu.Unlock()
	c.stream.CancelRead(codeClosed)
	_ = c.stream.Close() // it fails only if this direction has already ended
	return nil
}

// markClosed returns false if the stream was closed before.
func (c *Conn) markClosed() bool {
	if c.closed.Swap(true) {
		return false
	}
	c.session.streams.Add(-1)
	close(c.closing)
	return true
}

// Reset aborts both directions of the stream and drops undelivered data. The peer gets a [ResetError] with the given code,
// which should be at least [FirstUserCode].
func (c *Conn) Reset(code uint64) {
	c.markClosed()
	if c.spread != nil {
		c.gather.close()
		c.spread.abort(net.ErrClosed, code)
	}
	c.stream.CancelWrite(quic.StreamErrorCode(code))
	c.stream.CancelRead(quic.StreamErrorCode(code))
}

// SetDeadline sets the read and write deadlines, as defined by net.Conn.
func (c *Conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// SetReadDeadline sets the deadline for reads, including blocked ones. After a timeout, a later deadline makes the stream
// usable again.
func (c *Conn) SetReadDeadline(t time.Time) error {
	if c.gather != nil {
		c.gather.deadline.set(t)
		return nil
	}
	return c.stream.SetReadDeadline(t)
}

// SetWriteDeadline sets the deadline for writes, including blocked ones. A write that is waiting for the bulk rate limiter
// notices the change about 10 ms late.
func (c *Conn) SetWriteDeadline(t time.Time) error {
	if c.spread != nil {
		c.spread.deadline.set(t)
		return nil
	}
	c.deadline.Store(&t)
	return c.stream.SetWriteDeadline(t)
}
