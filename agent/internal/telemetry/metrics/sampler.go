package metrics

import (
	"context"
	"sync/atomic"
	"time"
)

// A sampler reads a value in the background whenever a scrape asks for it. An agent that nobody scrapes reads nothing.
type sampler[T any] struct {
	read     func(ctx context.Context, previous *T) *T // returns nil if the value is unknown
	requests chan chan struct{}                        // each is closed when it has been served
	latest   atomic.Pointer[T]
}

func newSampler[T any](read func(ctx context.Context, previous *T) *T) *sampler[T] {
	return &sampler[T]{read: read, requests: make(chan chan struct{}, 1)}
}

// run serves requests until ctx ends.
func (s *sampler[T]) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case served := <-s.requests:
			s.latest.Store(s.read(ctx, s.latest.Load()))
			close(served)
		}
	}
}

// get asks for a new value, and waits up to timeout for it. It returns the latest value, or nil if there is none.
func (s *sampler[T]) get(timeout time.Duration) *T {
	served := make(chan struct{})
	select {
	case s.requests <- served:
		select {
		case <-served:
		case <-time.After(timeout):
		}
	default: // an earlier request is still waiting
	}
	return s.latest.Load()
}
