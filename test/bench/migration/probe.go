package migration

import (
	"context"
	"sync"
	"time"

	"github.com/drover-mesh/drover/internal/task"
)

// probePace is what the probe waits between an answer and its next question.
const probePace = time.Millisecond

// probe asks a program the same small question again and again, each time that it has been answered, and notes for how long
// there was no answer.
type probe struct {
	ask  func() error
	stop context.CancelFunc
	done chan struct{}

	mu      sync.Mutex
	answers int64
	last    time.Time // answer
	longest time.Duration
	err     error
}

func startProbe(ask func() error) *probe {
	ctx, stop := context.WithCancel(context.Background())
	p := &probe{ask: ask, stop: stop, done: make(chan struct{}), last: time.Now()}
	go func() {
		defer close(p.done)
		for p.once() == nil && task.Pause(ctx, probePace) == nil {
		}
	}()
	return p
}

func (p *probe) once() error {
	err := p.ask()
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil {
		p.err = err
		return err
	}
	now := time.Now()
	p.longest = max(p.longest, now.Sub(p.last))
	p.last = now
	p.answers++
	return nil
}

// reset forgets the longest gap.
func (p *probe) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.longest = 0
}

// gap is the longest time from an answer to the next since reset, the present one included.
func (p *probe) gap() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(p.longest, time.Since(p.last))
}

// await returns when n more answers have come, or why none do.
func (p *probe) await(ctx context.Context, n int64) error {
	p.mu.Lock()
	goal := p.answers + n
	p.mu.Unlock()
	for {
		p.mu.Lock()
		answers, err := p.answers, p.err
		p.mu.Unlock()
		if err != nil || answers >= goal {
			return err
		}
		if err := task.Pause(ctx, 5*time.Millisecond); err != nil {
			return err
		}
	}
}

// end stops asking and returns the error that broke the connection, if one did.
func (p *probe) end() error {
	p.stop()
	<-p.done
	return p.err
}
