package send

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"time"
)

// outletBuffers is the most frames that are queued for the writer.
const outletBuffers = 3

// outlet writes in its own goroutine, so that pages are read and compressed in parallel. It also measures the throughput.
type outlet struct {
	w     io.Writer
	taken atomic.Int64 // bytes written to w
	meter meter

	full  chan []byte
	empty chan []byte
	ended chan struct{} // closed when the writing goroutine has ended
	err   error         // the write error; read only after ended is closed
}

func newOutlet(w io.Writer) *outlet {
	o := &outlet{w: w, empty: make(chan []byte, outletBuffers)}
	for range outletBuffers {
		o.empty <- nil
	}
	return o
}

// redirect switches to w and resets the measured rate. No write may be in progress.
func (o *outlet) redirect(w io.Writer) {
	o.w = w
	o.meter.forget()
}

// start starts the writing goroutine; the caller must call stop. When ctx is done, a blocked write is interrupted if the writer
// supports deadlines. Otherwise its owner has to close it. failed is called on a write error.
func (o *outlet) start(ctx context.Context, failed context.CancelCauseFunc) {
	o.full, o.ended, o.err = make(chan []byte, outletBuffers), make(chan struct{}), nil
	full, ended := o.full, o.ended
	release := context.AfterFunc(ctx, func() {
		if d, ok := o.w.(interface{ SetWriteDeadline(time.Time) error }); ok {
			_ = d.SetWriteDeadline(time.Unix(1, 0)) // the connection is being abandoned
		}
	})
	go func() {
		defer close(ended)
		defer release()
		o.run(ctx, full, failed)
	}()
}

func (o *outlet) run(ctx context.Context, full <-chan []byte, failed context.CancelCauseFunc) {
	for b := range full {
		if o.err == nil && ctx.Err() != nil {
			o.err = broken(ctx)
		}
		if o.err == nil {
			begun := time.Now()
			n, err := o.w.Write(b)
			o.meter.wrote(n, o.untaken(), begun, time.Now())
			o.taken.Add(int64(n))
			switch {
			case err == nil:
			case ctx.Err() != nil:
				o.err = broken(ctx)
			default:
				o.err = fmt.Errorf("write memory pages: %w", err)
				failed(o.err)
			}
		}
		o.empty <- b[:0]
	}
}

// untaken returns the bytes in flight, or 0 if the writer does not report them.
func (o *outlet) untaken() int {
	if w, ok := o.w.(interface{ Untaken() int }); ok {
		return w.Untaken()
	}
	return 0
}

// Write queues a copy of b. It blocks while the queue is full.
func (o *outlet) Write(b []byte) (int, error) {
	buffer := <-o.empty
	o.full <- append(buffer, b...)
	return len(b), nil
}

// stop waits until everything is written.
func (o *outlet) stop() error {
	close(o.full)
	<-o.ended
	return o.err
}

func broken(ctx context.Context) error {
	return fmt.Errorf("write memory pages: %w", context.Cause(ctx))
}
