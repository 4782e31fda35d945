package lasting

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/drover-mesh/drover/transport/wire"
)

// ErrAnswered means that nothing more can be written because the receiver has answered, see [Sender.Answer].
var ErrAnswered = errors.New("the receiver has answered and takes no more")

// ErrForgotten means that a stream cannot resume because its receiver has restarted.
var ErrForgotten = errors.New("the receiver has started again, and has nothing left of what came")

// ErrBroken means that a connection ended before the answer. The receiver closes a connection if it is the first to notice that
// it is broken.
var ErrBroken = errors.New("the connection has ended before the answer")

// Again is the retry policy, called while there is no connection. Starting with err, it calls try as long as the latest error
// is temporary, and returns the last result. It stops early when ctx ends.
type Again func(ctx context.Context, err error, try func() error) error

// Sender is the sending end of a stream. Write and CloseWrite must not be called concurrently. The other methods may be called
// at any time.
type Sender struct {
	dial   func(context.Context) (Conn, error)
	again  Again
	window int             // maximum size of unacked, in bytes
	ctx    context.Context //nolint:containedctx // the stream's
	end    context.CancelCauseFunc
	over   chan struct{} // closed when answer or err is set

	mu      sync.Mutex
	changed *sync.Cond // signals changes to the fields below
	conn    Conn       // nil while there is none
	unacked backlog    // written but not yet acknowledged
	taken   int64      // bytes acknowledged so far
	ended   bool       // CloseWrite was called
	answer  []byte
	err     error // why the stream has ended without an answer
}

// Open starts a stream. dial makes a connection and identifies the stream on it; the connection must end with dial's context.
// The stream ends with ctx, but the caller should close it before that. rtt is the path's round-trip time, or 0 if unknown. It
// sizes the window, because data in flight uses memory at both ends whenever the receiver is slower than the link.
func Open(ctx context.Context, dial func(context.Context) (Conn, error), again Again, rtt time.Duration) (*Sender, error) {
	s := &Sender{dial: dial, again: again, over: make(chan struct{}), window: maxWindow}
	if rtt > 0 {
		s.window = min(max(int(windowRate*rtt.Seconds()), minWindow), maxWindow)
	}
	s.changed = sync.NewCond(&s.mu)
	s.ctx, s.end = context.WithCancelCause(ctx)
	first := func() (err error) { s.conn, err = dial(s.ctx); return err }
	if err := again(s.ctx, first(), first); err != nil {
		s.end(nil)
		return nil, err
	}
	go s.run(s.conn)
	return s, nil
}

// run reads the receiver's frames and reconnects when a connection fails.
func (s *Sender) run(conn Conn) {
	defer close(s.over)
	defer s.end(nil)
	for {
		answer, err := s.listen(conn)
		if err == nil {
			_ = conn.Close()
		} else {
			conn.Abandon() // the connection may still partly work, and the peer must not see a clean end of the stream
		}
		s.set(func() { s.conn = nil })
		if err != nil {
			err = s.again(s.ctx, err, func() (err error) { conn, err = s.resume(); return err })
		}
		if err != nil && s.ctx.Err() != nil {
			err = context.Cause(s.ctx)
		}
		if err != nil || answer != nil {
			s.set(func() { s.answer, s.err = answer, err })
			return
		}
	}
}

func (s *Sender) set(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	s.changed.Broadcast()
}

// listen processes acknowledgements until the answer arrives. On success the answer is not nil.
func (s *Sender) listen(conn Conn) (answer []byte, err error) {
	for {
		t, payload, err := readFrame(conn)
		switch {
		case err != nil:
			return nil, err
		case t == frameAnswer:
			return payload, nil
		case t != frameTaken:
			return nil, fmt.Errorf("frame of type %d from the receiver of a stream", t)
		}
		if err := s.drop(payload); err != nil {
			return nil, err
		}
	}
}

func readFrame(conn Conn) (wire.Type, []byte, error) {
	t, payload, err := wire.ReadFrame(conn, maxAnswer)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = ErrBroken
	}
	return t, payload, err
}

// drop removes acknowledged bytes from the buffer.
func (s *Sender) drop(payload []byte) error {
	n, err := takenOf(payload)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case n < s.taken:
		return ErrForgotten
	case n-s.taken > int64(s.unacked.size):
		return fmt.Errorf("the receiver says that it has %d bytes of a stream, and was sent %d", n, s.taken+int64(s.unacked.size))
	}
	s.unacked.drop(int(n - s.taken))
	s.taken = n
	s.changed.Broadcast()
	return nil
}

// resume continues the stream on a new connection. Writes are blocked meanwhile. Write errors are ignored here: either the
// connection has failed or there is an answer, and listen finds out which.
func (s *Sender) resume() (Conn, error) {
	conn, err := s.dial(s.ctx)
	if err != nil {
		return nil, err
	}
	t, payload, err := readFrame(conn)
	if err == nil && t != frameTaken {
		err = fmt.Errorf("frame of type %d where the receiver of a stream says what it has", t)
	}
	if err == nil {
		err = s.drop(payload)
	}
	if err != nil {
		conn.Abandon()
		return nil, err
	}
	_ = s.unacked.writeTo(conn)
	s.set(func() {
		if s.conn = conn; s.ended {
			_ = conn.CloseWrite()
		}
	})
	return conn, nil
}

// Write sends p, and waits while there is no connection. It returns once all of p was written to a connection. After an error
// the stream is unusable.
func (s *Sender) Write(p []byte) (n int, err error) {
	for n < len(p) {
		part := p[n:min(n+piece, len(p))]
		conn, err := s.keep(part)
		if err != nil {
			return n, err
		}
		if _, err := conn.Write(part); err != nil {
			if err := s.replaced(conn); err != nil {
				return n, err
			}
		}
		n += len(part)
	}
	return n, nil
}

// keep waits for a connection and for space in the window, then buffers part.
func (s *Sender) keep(part []byte) (Conn, error) {
	err := s.await(func() bool { return s.conn != nil && s.unacked.size+len(part) <= s.window })
	defer s.mu.Unlock()
	if err != nil {
		return nil, err
	}
	s.unacked.add(part)
	return s.conn, nil
}

// replaced waits until the buffered data has been resent on a connection other than conn.
func (s *Sender) replaced(conn Conn) error {
	defer s.mu.Unlock()
	return s.await(func() bool { return s.conn != nil && s.conn != conn })
}

// await waits until so returns true or the stream has ended. It returns with s.mu locked.
func (s *Sender) await(so func() bool) error {
	s.mu.Lock()
	for {
		switch {
		case s.err != nil:
			return s.err
		case s.answer != nil:
			return ErrAnswered
		case so():
			return nil
		}
		s.changed.Wait()
	}
}

// Untaken returns how many written bytes are not yet acknowledged. The receiver acknowledges every 256 KiB, and in a pause.
func (s *Sender) Untaken() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.unacked.size
}

// Flush waits until the receiver has read all that was written, also across reconnections. Older receivers never acknowledge
// the last 256 KiB, so it waits for those no longer than tail.
func (s *Sender) Flush(ctx context.Context, tail time.Duration) error {
	if err := s.awaitBelow(ctx, ackAfter); err != nil {
		return err
	}
	brief, cancel := context.WithTimeout(ctx, tail)
	defer cancel()
	return cmp.Or(s.awaitBelow(brief, 1), context.Cause(ctx))
}

// awaitBelow waits until fewer than n bytes are unacknowledged, or ctx ends. It returns only errors of the stream.
func (s *Sender) awaitBelow(ctx context.Context, n int) error {
	defer context.AfterFunc(ctx, func() { s.set(func() {}) })()
	defer s.mu.Unlock()
	return s.await(func() bool { return s.unacked.size < n || ctx.Err() != nil })
}

// CloseWrite tells the receiver that all data was written.
func (s *Sender) CloseWrite() error {
	err := s.await(func() bool { return s.conn != nil })
	defer s.mu.Unlock()
	if err == nil {
		s.ended = true
		_ = s.conn.CloseWrite() // if this fails, resume repeats it on the next connection
	}
	return err
}

// SetWriteDeadline aborts the whole stream at t, including blocked calls. The deadline cannot be extended or removed. The zero
// time is ignored.
func (s *Sender) SetWriteDeadline(t time.Time) error {
	if t.IsZero() {
		return nil
	}
	timer := time.AfterFunc(time.Until(t), func() { s.end(os.ErrDeadlineExceeded) })
	context.AfterFunc(s.ctx, func() { timer.Stop() })
	return nil
}

// Answer waits for the receiver's answer. The caller owns the returned slice.
func (s *Sender) Answer() ([]byte, error) {
	<-s.over
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.answer, s.err
}

// Close aborts the stream if it has no answer yet, and releases its resources.
func (s *Sender) Close() error {
	s.end(os.ErrClosed)
	<-s.over
	return nil
}
