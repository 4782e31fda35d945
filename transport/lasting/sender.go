package lasting

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/drover-mesh/drover/transport/wire"
)

// ErrAnswered is why nothing more can be written: the receiver has answered, see [Sender.Answer].
var ErrAnswered = errors.New("the receiver has answered and takes no more")

// ErrForgotten is why a stream can't go on: its receiver has started again.
var ErrForgotten = errors.New("the receiver has started again, and has nothing left of what came")

// ErrBroken says that a connection has ended before the answer, which the receiver does if it has noticed first that it is broken.
var ErrBroken = errors.New("the connection has ended before the answer")

// Again decides what is worth another connection: it repeats try as long as its error, which at first is err, is one that may pass,
// and returns the last. It is called when there is no connection, and ends early with ctx.
type Again func(ctx context.Context, err error, try func() error) error

// Sender is the sending end of a stream. Write and CloseWrite are called one after the other, the rest at any time.
type Sender struct {
	dial   func(context.Context) (Conn, error)
	again  Again
	window int             // bytes that are kept at most
	ctx    context.Context //nolint:containedctx // the stream's
	end    context.CancelCauseFunc
	over   chan struct{} // closed when answer or err is set

	mu      sync.Mutex
	changed *sync.Cond // of what follows
	conn    Conn       // nil while there is none
	kept    backlog    // written, and not known to be taken
	taken   int64      // bytes of the stream that came before kept
	ended   bool       // by CloseWrite
	answer  []byte
	err     error // why the stream has ended without an answer
}

// Open begins a stream. dial makes a connection and says on it which stream goes on; it ends the connection with the context that it
// is given. The stream ends with ctx, and the caller closes it before. rtt is the path's round trip, 0 if that isn't known: what is under
// way takes memory at both ends whenever the receiver is slower than the link.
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

// run hears what the receiver says, over one connection after the other.
func (s *Sender) run(conn Conn) {
	defer close(s.over)
	defer s.end(nil)
	for {
		answer, err := s.listen(conn)
		if err == nil {
			_ = conn.Close()
		} else {
			conn.Abandon() // some of it may still work: this must not look like the end of the stream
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

// listen hears what has been taken, up to the answer, which is not nil.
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

// drop forgets what the receiver has taken.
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
	case n-s.taken > int64(s.kept.size):
		return fmt.Errorf("the receiver says that it has %d bytes of a stream, and was sent %d", n, s.taken+int64(s.kept.size))
	}
	s.kept.drop(int(n - s.taken))
	s.taken = n
	s.changed.Broadcast()
	return nil
}

// resume has the stream go on over another connection. Nobody writes meanwhile. Should what is written here fail, then so does the
// connection, or there is an answer: who listens hears of it.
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
	_ = s.kept.writeTo(conn)
	s.set(func() {
		if s.conn = conn; s.ended {
			_ = conn.CloseWrite()
		}
	})
	return conn, nil
}

// Write sends p. While there is no connection it waits, and it returns when one has all of p. After an error the stream is of no use.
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

// keep waits for a connection, and for room to keep what is to be written on it.
func (s *Sender) keep(part []byte) (Conn, error) {
	err := s.await(func() bool { return s.conn != nil && s.kept.size+len(part) <= s.window })
	defer s.mu.Unlock()
	if err != nil {
		return nil, err
	}
	s.kept.add(part)
	return s.conn, nil
}

// replaced waits until another connection has what this one was to bring.
func (s *Sender) replaced(conn Conn) error {
	defer s.mu.Unlock()
	return s.await(func() bool { return s.conn != nil && s.conn != conn })
}

// await returns with s.mu locked when it is so, or the stream has ended.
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

// Untaken is how many of the bytes that were written the receiver isn't known to have. It tells of each 256 KiB.
func (s *Sender) Untaken() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.kept.size
}

// CloseWrite says that all was written.
func (s *Sender) CloseWrite() error {
	err := s.await(func() bool { return s.conn != nil })
	defer s.mu.Unlock()
	if err == nil {
		s.ended = true
		_ = s.conn.CloseWrite() // or the next one's, if it breaks
	}
	return err
}

// SetWriteDeadline gives the stream up at that time, whatever waits for it; there is no way back. The zero time is no deadline.
func (s *Sender) SetWriteDeadline(t time.Time) error {
	if t.IsZero() {
		return nil
	}
	timer := time.AfterFunc(time.Until(t), func() { s.end(os.ErrDeadlineExceeded) })
	context.AfterFunc(s.ctx, func() { timer.Stop() })
	return nil
}

// Answer waits for the answer, which is the caller's.
func (s *Sender) Answer() ([]byte, error) {
	<-s.over
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.answer, s.err
}

// Close gives up a stream that has no answer yet, and frees it.
func (s *Sender) Close() error {
	s.end(os.ErrClosed)
	<-s.over
	return nil
}
