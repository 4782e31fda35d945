// Package task runs and paces the agent's background work.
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

// Sleep waits for d. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// Deadline gives a stored time a monotonic reading, so that setting the clock later does not change when it is reached.
func Deadline(t time.Time) time.Time {
	now := time.Now()
	return now.Add(t.Sub(now))
}
