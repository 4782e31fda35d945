package migrate

import (
	"context"
	"io"
	"os"
	"slices"
	"sync"
	"time"
)

// maxWrite limits the size of one write, so that progress is visible on a slow link.
const maxWrite = 64 << 10

// Pace limits the rate at which a move sends, and tracks how long it has been stalled. All streams of the move share
// it.
type Pace struct {
	rate int64 // bytes per second; 0 is no limit

	mu      sync.Mutex
	next    time.Time // when the next byte may be sent
	writing int       // writes in progress
	through time.Time // while writing: when a write last completed, or the first one started
}

// NewPace returns a Pace with a limit in bytes per second; 0 is no limit.
func NewPace(rate int64) *Pace { return &Pace{rate: max(rate, 0)} }

// piece returns how many of n bytes to send at once: a fiftieth of a second's worth, but at least a few packets.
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

// began and ended bracket a write that can block only on the link.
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

// stalled returns how long writes have been waiting for the link without progress.
func (p *Pace) stalled() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.writing == 0 {
		return 0
	}
	return time.Since(p.through)
}

// Over returns a writer that writes to w at this pace, until ctx ends.
func (p *Pace) Over(ctx context.Context, w io.Writer) io.Writer { return paced{ctx, p, w} }

type paced struct {
	ctx  context.Context //nolint:containedctx // io.Writer takes no context
	pace *Pace
	w    io.Writer
}

func (p paced) Write(b []byte) (n int, err error) {
	for n < len(b) {
		part := b[n:][:p.pace.piece(len(b)-n)]
		if err := p.pace.wait(p.ctx, len(part)); err != nil {
			return n, err
		}
		for some := range slices.Chunk(part, maxWrite) {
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

// Untaken returns how many bytes are in flight, if the underlying writer reports that.
func (p paced) Untaken() int {
	if w, ok := p.w.(interface{ Untaken() int }); ok {
		return w.Untaken()
	}
	return 0
}

// SetWriteDeadline sets the deadline of the underlying writer, if it supports one.
func (p paced) SetWriteDeadline(t time.Time) error {
	if w, ok := p.w.(interface{ SetWriteDeadline(t time.Time) error }); ok {
		return w.SetWriteDeadline(t)
	}
	return os.ErrNoDeadline
}
