package quorum

import "sync"

// tasks is a group of goroutines that their owner waits for.
type tasks struct {
	mu     sync.Mutex
	closed bool
	group  sync.WaitGroup
}

// spawn starts a task, or returns false after close.
func (t *tasks) spawn(task func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.closed {
		t.group.Go(task)
	}
	return !t.closed
}

// close rejects further tasks.
func (t *tasks) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = true
}

func (t *tasks) wait() { t.group.Wait() }
