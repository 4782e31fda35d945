package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/decide"
)

// ErrTimeout means that a move did not pass its point of no return in time.
var ErrTimeout = errors.New("it took longer than its timeout")

// ErrStalled means that a move could not send any data for too long.
var ErrStalled = errors.New("nothing more could be sent")

// bounded returns a context that ends with ctx, or when the move exceeds one of its limits; the move treats both alike.
// end waits for the watcher to exit.
func (d *Departure) bounded(ctx context.Context) (_ context.Context, end func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	if limit := d.plan.Terms.Timeout; limit > 0 {
		timer := time.AfterFunc(time.Until(cmp.Or(d.plan.Asked, time.Now()).Add(limit)), func() { cancel(fmt.Errorf("%w of %s", ErrTimeout, limit)) })
		context.AfterFunc(ctx, func() { timer.Stop() })
	}
	if limit := d.plan.Terms.Stall; limit > 0 {
		watching.Go(func() { d.watchStall(ctx, limit, cancel) })
	}
	return ctx, func() {
		cancel(nil)
		watching.Wait()
	}
}

// watchStall cancels the move if it has had data to send for longer than limit and none got through. It returns when
// ctx ends.
func (d *Departure) watchStall(ctx context.Context, limit time.Duration, cancel context.CancelCauseFunc) {
	tick := time.NewTicker(max(limit/4, time.Millisecond))
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if d.pace.stalled() >= limit {
			cancel(fmt.Errorf("%w to %s for %s", ErrStalled, d.plan.Target, limit))
			return
		}
	}
}

// whyEnded returns why the move must end, after the bounded context or the agent's lifetime has ended.
func (d *Departure) whyEnded() error {
	switch why := context.Cause(d.moveCtx); {
	case errors.Is(why, ErrTimeout), errors.Is(why, ErrStalled), errors.Is(why, ErrCancelled):
		return why
	case d.lifetime.Err() != nil:
		return errors.New(decide.Stopped(d.Node))
	}
	return ErrCancelled
}
