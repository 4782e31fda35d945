package quorum

import (
	"context"
	"sync"
	"time"

	"github.com/drover-mesh/drover/state"
)

// A notifier signals watchers that something has changed. The zero value is ready to use.
type notifier struct {
	mu       sync.Mutex
	watchers map[chan struct{}]struct{}
}

func (b *notifier) notify() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for ch := range b.watchers {
		select {
		case ch <- struct{}{}:
		default: // a signal is already pending
		}
	}
}

// watch returns a channel that is signalled at once, and then on each change until ctx ends.
func (b *notifier) watch(ctx context.Context) <-chan struct{} {
	ch := make(chan struct{}, 1)
	ch <- struct{}{}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.watchers == nil {
		b.watchers = map[chan struct{}]struct{}{}
	}
	b.watchers[ch] = struct{}{}
	context.AfterFunc(ctx, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.watchers, ch)
	})
	return ch
}

// A viewCache holds the newest view that this node has received from any source, and notifies watchers. It never goes back, so a
// node can switch from following a server to being one.
type viewCache struct {
	notifier
	mu   sync.Mutex
	view state.View
}

// publish stores a view, unless it is not newer.
func (b *viewCache) publish(v state.View) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if v.Index() > b.view.Index() {
		b.view = v
		b.notify()
	}
}

// replace stores a view from a different history.
func (b *viewCache) replace(v state.View) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.view = v
	b.notify()
}

func (b *viewCache) current() state.View {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.view
}

// wake notifies watchers of a change outside the view, such as a new leader.
func (b *viewCache) wake() { b.notify() }

// View returns the latest state that this node has received.
func (q *Quorum) View() state.View { return q.viewCache.current() }

// Watch returns a channel that signals when the View may have changed. Signals are coalesced, and the first comes at once. The
// channel is never closed, and stops signalling when ctx ends.
func (q *Quorum) Watch(ctx context.Context) <-chan struct{} { return q.viewCache.watch(ctx) }

// Await returns the first View for which ok is true, or the error of ctx.
func (q *Quorum) Await(ctx context.Context, ok func(state.View) bool) (state.View, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changed := q.Watch(ctx)
	for {
		select {
		case <-changed:
			if v := q.View(); ok(v) {
				return v, nil
			}
		case <-q.ctx.Done():
			return state.View{}, errClosed
		case <-ctx.Done():
			return state.View{}, ctx.Err()
		}
	}
}

// reached waits until this node's View has that index. If that takes long, the follower looks for another server.
func (q *Quorum) reached(ctx context.Context, index uint64) error {
	defer q.receiving.report(ctx, q.cfg.timing.hedge)()
	if f := q.follower.Load(); f != nil {
		defer time.AfterFunc(q.cfg.timing.hedge, f.suspect).Stop()
	}
	_, err := q.Await(ctx, func(v state.View) bool { return v.Index() >= index })
	return err
}
