package migrate

import (
	"context"
	"io"
	"os"
	"slices"
	"sync"
	"time"
)

// atOnce is how many bytes are written at a time at most, so that a slow link is seen to get on.
const atOnce = 64 << 10

// Pace keeps what a move sends below a rate, and knows since when nothing gets through. All streams of the move share it.
type Pace struct {
	rate int64 // bytes a second; 0 is no limit

	mu      sync.Mutex
	next    time.Time // when the next byte may go
	writing int       // writes under way
	through time.Time // with writing: when the last of them got on, or the first began
}

// NewPace returns one of so many bytes a second; 0 is no limit.
func NewPace(rate int64) *Pace { return &Pace{rate: max(rate, 0)} }

// piece is how much of n bytes is sent at a time: what takes a fiftieth of a second, and not less than a few packets.
func (p *Pace) piece(n int) int {
	if p.rate == 0 {
		return n
	}
	return min(n, int(max(p.rate/50, 4<<10)))
}

// wait waits until n bytes may be sent.
func (p *Pace) wait(ctx context.Context, n int) error {
	if p.rate == 0 {
		return nil
	}
	p.mu.Lock()
	now := time.Now()
	if p.next.Before(now) {
		p.next = now
	}
	after := p.next.Sub(now)
	p.next = p.next.Add(time.Duration(float64(n) / float64(p.rate) * float64(time.Second)))
	p.mu.Unlock()
	timer := time.NewTimer(after)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// began and ended enclose a write that waits for the link alone.
func (p *Pace) began() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.writing++; p.writing == 1 {
		p.through = time.Now()
	}
}

func (p *Pace) ended() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.writing--
	p.through = time.Now()
}

// stalled is for how long something has been waiting for the link while nothing got through.
func (p *Pace) stalled() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.writing == 0 {
		return 0
	}
	return time.Since(p.through)
}

// Over is w at that pace, until ctx ends.
func (p *Pace) Over(ctx context.Context, w io.Writer) io.Writer { return paced{ctx, p, w} }

type paced struct {
	ctx  context.Context //nolint:containedctx // writers have none of their own
	pace *Pace
	w    io.Writer
}

func (p paced) Write(b []byte) (n int, err error) {
	for n < len(b) {
		part := b[n:][:p.pace.piece(len(b)-n)]
		if err := p.pace.wait(p.ctx, len(part)); err != nil {
			return n, err
		}
		for some := range slices.Chunk(part, atOnce) {
			p.pace.began()
			wrote, err := p.w.Write(some)
			p.pace.ended()
			if n += wrote; err != nil {
				return n, err
			}
		}
	}
	return n, nil
}

// Untaken is that of the writer below, if it tells: how many bytes are on their way.
func (p paced) Untaken() int {
	if w, ok := p.w.(interface{ Untaken() int }); ok {
		return w.Untaken()
	}
	return 0
}

// SetWriteDeadline is that of the writer below, if it has one.
func (p paced) SetWriteDeadline(t time.Time) error {
	if w, ok := p.w.(interface{ SetWriteDeadline(t time.Time) error }); ok {
		return w.SetWriteDeadline(t)
	}
	return os.ErrNoDeadline
}
