package drill

import (
	"context"
	"time"

	"github.com/drover-mesh/drover/internal/task"
)

const (
	pollInterval = 100 * time.Millisecond
	// askTimeout limits a request to an agent, which a fault may have paused or cut off.
	askTimeout = 5 * time.Second
	// healTimeout limits a request that heals faults.
	healTimeout = 45 * time.Second
)

// poll calls done until it returns true, and reports false if time ran out first. Each call gets at most askTimeout.
func poll(ctx context.Context, within time.Duration, done func(context.Context) bool) bool {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	for ctx.Err() == nil {
		attempt, cancel := context.WithTimeout(ctx, askTimeout)
		ok := done(attempt)
		cancel()
		if ok {
			return true
		}
		task.Sleep(ctx, pollInterval)
	}
	return false
}

// askAll returns the first error of the nodes.
func askAll(ctx context.Context, timeout time.Duration, nodes []string, ask func(context.Context, string) error) error {
	return task.TellAll(ctx, nodes, task.Bounds{Timeout: timeout, AtOnce: 32}, ask).FirstErr()
}
