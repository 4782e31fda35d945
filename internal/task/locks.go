package task

import (
	"slices"
	"sync"
)

// Locks is a mutex for each name. The zero value is ready for use.
type Locks struct {
	held sync.Map // by name, a channel that is closed at the unlock
}

// Lock takes the names in order, so that two callers can't wait for each other.
func (l *Locks) Lock(names ...string) (unlock func()) {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	released := make(chan struct{})
	for _, name := range names {
		for {
			other, taken := l.held.LoadOrStore(name, released)
			if !taken {
				break
			}
			if done, ok := other.(chan struct{}); ok {
				<-done
			}
		}
	}
	return func() {
		for _, name := range names {
			l.held.Delete(name)
		}
		close(released)
	}
}
