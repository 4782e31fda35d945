package transport

import (
	"sync"
	"time"
)

// deadline signals a point in time that can be changed while goroutines wait for it, like the deadlines of [net.Pipe].
type deadline struct {
	mu    sync.Mutex
	timer *time.Timer
	come  chan struct{} // closed when the deadline passes
}

func newDeadline() *deadline { return &deadline{come: make(chan struct{})} }

// passed returns a channel that is closed when the deadline passes.
func (d *deadline) passed() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.come
}

// set changes the deadline. The zero time means no deadline.
func (d *deadline) set(t time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.timer != nil && !d.timer.Stop() {
		<-d.come
	}
	d.timer = nil
	select {
	case <-d.come:
		d.come = make(chan struct{})
	default:
	}
	if t.IsZero() {
		return
	}
	if wait := time.Until(t); wait > 0 {
		come := d.come
		d.timer = time.AfterFunc(wait, func() { close(come) })
	} else {
		close(d.come)
	}
}
