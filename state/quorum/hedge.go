package quorum

import (
	"context"
	"time"
)

// hedge tries several routes to the same result. It starts the next one when one fails, or has not finished after delay. It
// returns the first success and cancels the rest, passing late successes to drop. Otherwise it returns false, with the errors
// collected until all had failed or ctx ended.
func hedge[T any](ctx context.Context, t *tasks, delay time.Duration, routes []func(context.Context) (T, error), drop func(T)) (won T, ok bool, errs []error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wins := make(chan T)
	failures := make(chan error, len(routes))
	start := func(route func(context.Context) (T, error)) {
		if !t.spawn(func() {
			v, err := route(ctx)
			if err != nil {
				failures <- err
				return
			}
			select {
			case wins <- v:
			case <-ctx.Done():
				drop(v)
			}
		}) {
			failures <- notProposed(errClosed)
		}
	}
	started := 0
	var next <-chan time.Time
	advance := func() {
		if started < len(routes) {
			start(routes[started])
			started++
			next = time.After(delay)
		}
	}
	for advance(); len(errs) < len(routes); {
		select {
		case v := <-wins:
			return v, true, nil
		case err := <-failures:
			errs = append(errs, err)
			advance()
		case <-next:
			advance()
		case <-ctx.Done():
			return won, false, errs
		}
	}
	return won, false, errs
}
