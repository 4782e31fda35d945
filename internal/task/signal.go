package task

import (
	"context"
	"sync"
)

// A Signal wakes any number of loops. The zero value is ready for use.
type Signal struct{ watchers sync.Map }

// Watch returns a channel that gets the signals until ctx ends. They are coalesced.
func (s *Signal) Watch(ctx context.Context) <-chan struct{} {
	c := make(chan struct{}, 1)
	s.watchers.Store(c, nil)
	context.AfterFunc(ctx, func() { s.watchers.Delete(c) })
	return c
}

// Notify never blocks.
func (s *Signal) Notify() {
	for c := range s.watchers.Range {
		select {
		case c.(chan struct{}) <- struct{}{}:
		default:
		}
	}
}
