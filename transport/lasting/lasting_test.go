package lasting

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

var errCut = errors.New("the link is cut")

// pipe is one direction of a connection, with a limited buffer. Cutting it loses the data in flight.
type pipe struct {
	mu      sync.Mutex
	changed *sync.Cond
	full    int
	data    []byte
	ended   bool
	err     error
}

func newPipe(full int) *pipe {
	p := &pipe{full: full}
	p.changed = sync.NewCond(&p.mu)
	return p
}

func (p *pipe) write(b []byte) (n int, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for n < len(b) {
		for p.err == nil && len(p.data) == p.full {
			p.changed.Wait()
		}
		if p.err != nil {
			return n, p.err
		}
		part := b[n:min(len(b), n+p.full-len(p.data))]
		p.data, n = append(p.data, part...), n+len(part)
		p.changed.Broadcast()
	}
	return n, nil
}

func (p *pipe) read(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.err == nil && !p.ended && len(p.data) == 0 {
		p.changed.Wait()
	}
	switch {
	case p.err != nil:
		return 0, p.err
	case len(p.data) == 0:
		return 0, io.EOF
	}
	n := copy(b, p.data)
	p.data = p.data[n:]
	p.changed.Broadcast()
	return n, nil
}

func (p *pipe) end(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ended = true; p.err == nil {
		p.err = err
	}
	p.changed.Broadcast()
}

// end is an end of a connection. What it writes is counted.
type end struct {
	in, out *pipe
	sent    *atomic.Int64
}

func (e end) Read(b []byte) (int, error) { return e.in.read(b) }
func (e end) Write(b []byte) (int, error) {
	n, err := e.out.write(b)
	e.sent.Add(int64(n))
	return n, err
}
func (e end) Abandon()          { e.out.end(errCut); e.in.end(io.ErrClosedPipe) }
func (e end) CloseWrite() error { e.out.end(nil); return nil }
func (e end) Close() error      { e.out.end(nil); e.in.end(io.ErrClosedPipe); return nil }

// link connects a sender to a receiver on each dial, unless it is down.
type link struct {
	receiver *Receiver
	full     int
	dials    atomic.Int64
	sent     atomic.Int64 // by the sender

	mu   sync.Mutex
	down bool
	cuts []func()
	jobs sync.WaitGroup
}

func newLink(full int, wait time.Duration) *link {
	return &link{full: full, receiver: NewReceiver(func(err error) bool { return errors.Is(err, errCut) }, wait)}
}

func (l *link) dial(ctx context.Context) (Conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.down {
		return nil, errCut
	}
	l.dials.Add(1)
	to, from := newPipe(l.full), newPipe(1<<20)
	cut := func(err error) { to.end(err); from.end(err) }
	l.cuts = append(l.cuts, func() { cut(errCut) })
	context.AfterFunc(ctx, func() { cut(io.ErrClosedPipe) })
	far := end{to, from, new(atomic.Int64)}
	l.jobs.Go(func() {
		_ = l.receiver.Carry(far)
		_ = far.Close()
	})
	return end{from, to, &l.sent}, nil
}

// cut breaks the current connections and refuses new ones until up is called.
func (l *link) cut() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.down = true
	for _, cut := range l.cuts {
		cut()
	}
	l.cuts = nil
}

func (l *link) up() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.down = false
}

// retryAMinute is an Again that retries for a minute.
func retryAMinute(ctx context.Context, err error, try func() error) error {
	for range 60 {
		if !errors.Is(err, errCut) && !errors.Is(err, ErrBroken) || ctx.Err() != nil {
			return err
		}
		time.Sleep(time.Second) // virtual
		err = try()
	}
	return err
}

// answer reads the stream to its end and then sends the answer.
func (l *link) answer(into io.Writer) {
	l.jobs.Go(func() {
		_, err := io.Copy(into, l.receiver)
		if err != nil {
			l.receiver.Answer([]byte(err.Error()))
			return
		}
		l.receiver.Answer([]byte("all there"))
	})
}

func content(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(b)
	return b
}

// Wherever the link is cut, each byte arrives once, and only data in flight is sent twice.
func TestEachByteArrivesOnce(t *testing.T) {
	const under = 100_000
	all := content(4 << 20)
	for seed := range uint64(12) {
		synctest.Test(t, func(t *testing.T) {
			dice := rand.New(rand.NewPCG(seed, 0))
			l := newLink(under, time.Hour)
			var got bytes.Buffer
			l.answer(&got)
			s, err := Open(t.Context(), l.dial, retryAMinute, 0)
			require.NoError(t, err)
			cuts := 0
			for rest := all; len(rest) > 0; {
				n := min(1+dice.IntN(1<<20), len(rest))
				wrote, err := s.Write(rest[:n])
				require.NoError(t, err)
				require.Equal(t, n, wrote)
				if rest = rest[n:]; dice.IntN(3) == 0 {
					l.cut()
					cuts++
					time.AfterFunc(time.Duration(dice.IntN(20_000))*time.Millisecond, l.up)
				}
			}
			require.NoError(t, s.CloseWrite())
			if dice.IntN(2) == 0 {
				l.cut()
				cuts++
				time.AfterFunc(5*time.Second, l.up)
			}
			answer, err := s.Answer()
			require.NoError(t, err)
			require.Equal(t, "all there", string(answer))
			require.NoError(t, s.Close())
			l.jobs.Wait()
			require.True(t, bytes.Equal(all, got.Bytes()))
			require.LessOrEqual(t, l.sent.Load(), int64(len(all)+cuts*(under+2*ackAfter)))
		})
	}
}

// A write interrupted by a cut returns once its data has been resent on the next connection.
func TestWriteWaitsForTheLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLink(1000, time.Hour)
		var got bytes.Buffer
		s, err := Open(t.Context(), l.dial, retryAMinute, 0)
		require.NoError(t, err)
		time.AfterFunc(time.Second, l.cut)
		time.AfterFunc(31*time.Second, func() { l.up(); l.answer(&got) })
		begun := time.Now()
		_, err = s.Write(content(5000))
		require.NoError(t, err)
		require.InDelta(t, 32, time.Since(begun).Seconds(), 1)
		require.NoError(t, s.CloseWrite())
		_, err = s.Answer()
		require.NoError(t, err)
		require.Equal(t, content(5000), got.Bytes())
		require.EqualValues(t, 2, l.dials.Load())
		l.jobs.Wait()
	})
}

// If the link stays down, each end fails after its own timeout.
func TestPatienceEnds(t *testing.T) {
	for _, wait := range []time.Duration{0, 2 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			l := newLink(1000, wait)
			s, err := Open(t.Context(), l.dial, retryAMinute, 0)
			require.NoError(t, err)
			l.answer(io.Discard)
			_, err = s.Write(content(500))
			require.NoError(t, err)
			synctest.Wait()
			l.cut()
			begun := time.Now()
			l.jobs.Wait()
			require.Equal(t, wait, time.Since(begun))
			_, err = s.Write(content(5000))
			require.ErrorIs(t, err, errCut)
			_, err = s.Answer()
			require.ErrorIs(t, err, errCut)
			require.InDelta(t, max(60, wait.Seconds()), time.Since(begun).Seconds(), 1)
		})
	}
}

// An early answer reaches the sender, and a restarted receiver can't resume the stream.
func TestReceiverThatTakesNoMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLink(1000, time.Hour)
		s, err := Open(t.Context(), l.dial, retryAMinute, 0)
		require.NoError(t, err)
		l.receiver.Answer([]byte("no room"))
		for err == nil {
			_, err = s.Write(content(5000))
		}
		require.ErrorIs(t, err, ErrAnswered)
		answer, err := s.Answer()
		require.NoError(t, err)
		require.Equal(t, "no room", string(answer))

		l = newLink(1000, time.Hour)
		s, err = Open(t.Context(), l.dial, retryAMinute, 0)
		require.NoError(t, err)
		l.answer(io.Discard)
		_, err = s.Write(content(2 * ackAfter))
		require.NoError(t, err)
		synctest.Wait()
		l.cut()
		old := l.receiver
		l.receiver = NewReceiver(func(error) bool { return false }, 0)
		l.up()
		_, err = s.Answer()
		require.ErrorIs(t, err, ErrForgotten)
		require.NoError(t, old.Close())
		require.NoError(t, l.receiver.Close())
		l.jobs.Wait()
	})
}

// Closing a stream does not wait for the link.
func TestGivingUpDoesNotWait(t *testing.T) {
	for name, giveUp := range map[string]func(*Sender) error{
		"closed":        (*Sender).Close,
		"by a deadline": func(s *Sender) error { return s.SetWriteDeadline(time.Unix(1, 0)) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newLink(1000, time.Hour)
				s, err := Open(t.Context(), l.dial, func(ctx context.Context, err error, _ func() error) error {
					if err != nil {
						<-ctx.Done()
					}
					return err
				}, 0)
				require.NoError(t, err)
				l.cut()
				begun := time.Now()
				time.AfterFunc(time.Second, func() { _ = giveUp(s) })
				_, err = s.Write(content(5000))
				require.Error(t, err)
				require.InDelta(t, 1, time.Since(begun).Seconds(), 0.1)
				require.NoError(t, l.receiver.Close())
				l.jobs.Wait()
			})
		})
	}
}
