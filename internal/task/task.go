// Package task runs and paces background work: loops, retries, requests to many nodes, and HTTP servers.
package task

import (
	"context"
	"sync"
	"time"
)

// Group runs tasks that outlive the request that started them, but not the agent.
type Group struct {
	ctx   context.Context //nolint:containedctx // the agent's lifetime
	tasks sync.WaitGroup
}

// NewGroup returns a group whose tasks are told to stop when ctx ends.
func NewGroup(ctx context.Context) *Group { return &Group{ctx: ctx} }

// Context returns the context that the tasks get.
func (g *Group) Context() context.Context { return g.ctx }

// Go runs a task in a new goroutine.
func (g *Group) Go(task func(ctx context.Context)) { g.tasks.Go(func() { task(g.ctx) }) }

// Wait returns when all tasks have ended.
func (g *Group) Wait() { g.tasks.Wait() }

// Sleep waits for d. It returns false if ctx has ended.
func Sleep(ctx context.Context, d time.Duration) bool { return Pause(ctx, d) == nil }

// Pause waits for d, or returns why ctx has ended.
func Pause(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return context.Cause(ctx)
}

// Poll calls try until it succeeds or ctx ends. It prefers the error of an attempt that ctx did not cut short.
func Poll(ctx context.Context, every time.Duration, try func(context.Context) error) (last error) {
	for {
		err := try(ctx)
		if err == nil {
			return nil
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		if !Sleep(ctx, every) {
			return last
		}
	}
}

// Deadline gives a stored time a monotonic reading, so that setting the clock later does not change when it is reached.
func Deadline(t time.Time) time.Time {
	now := time.Now()
	return now.Add(t.Sub(now))
}
