package transport

import (
	"context"
	"sync"
)

// flowID is the random ID that the flows of a wide stream share.
type flowID [8]byte

// wideID identifies a wide stream at one of its ends.
type wideID struct {
	peer string
	flow flowID
}

// wideStreams tracks the open wide streams.
type wideStreams struct {
	mu   sync.Mutex
	open map[wideID]*gather
	came chan struct{} // closed and replaced when a stream is added
}

func newWideStreams() *wideStreams {
	return &wideStreams{open: map[wideID]*gather{}, came: make(chan struct{})}
}

// begin turns a new stream into a wide stream. Flows may join it until it is closed.
func (w *wideStreams) begin(c *Conn, id flowID) {
	key := wideID{c.Peer(), id}
	c.spread = newSpread(c, id)
	c.gather = newGather(c, func() { w.forget(key) })
	w.mu.Lock()
	defer w.mu.Unlock()
	w.open[key] = c.gather
	close(w.came)
	w.came = make(chan struct{})
}

func (w *wideStreams) forget(id wideID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.open, id)
}

// join attaches a flow to its stream and returns when the flow has ended.
func (w *wideStreams) join(ctx context.Context, id wideID, c *Conn) {
	if g := w.await(ctx, id); g != nil {
		g.join(c)
	} else {
		c.Reset(codeUnknownKind) // the stream has already ended
	}
}

// await returns the receiving end of a stream, or nil. The stream is on another connection than its flows, and may arrive later.
func (w *wideStreams) await(ctx context.Context, id wideID) *gather {
	ctx, cancel := context.WithTimeout(ctx, headerTimeout)
	defer cancel()
	for {
		w.mu.Lock()
		g, came := w.open[id], w.came
		w.mu.Unlock()
		if g != nil {
			return g
		}
		select {
		case <-came:
		case <-ctx.Done():
			return nil
		}
	}
}
