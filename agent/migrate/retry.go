package migrate

import (
	"context"
	"errors"
	"time"
)

const (
	// firstRetry is the delay before the first retry. It doubles each time, up to maxRetry.
	firstRetry = 50 * time.Millisecond
	maxRetry   = 2 * time.Second
	// grace is how long a move in progress may continue after the agent is told to stop. That is enough to abort it and
	// thaw the pod, or to resume the pod at the target, so that the pod doesn't stay frozen while no agent runs.
	grace = 5 * time.Second
)

// outlive returns a context that ends a grace period after lifetime.
func outlive(lifetime context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(lifetime))
	stop := context.AfterFunc(lifetime, func() {
		wait, done := context.WithTimeout(ctx, grace)
		defer done()
		<-wait.Done()
		cancel()
	})
	return ctx, func() { stop(); cancel() }
}

// retry repeats f until it succeeds or ctx ends. It is for work that must be finished or undone.
func retry(ctx context.Context, f func() error, failed func(error)) error {
	for wait := firstRetry; ; wait = min(2*wait, maxRetry) {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		err := f()
		if err == nil {
			return nil
		}
		failed(err)
		select {
		case <-ctx.Done():
			return errors.Join(ctx.Err(), err)
		case <-time.After(wait):
		}
	}
}
