package send

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"time"
)

// outletBuffers is how many frames are on their way to the writer.
const outletBuffers = 3

// outlet writes in a goroutine of its own, so that pages are read and packed meanwhile, and measures how fast they are taken.
type outlet struct {
	w     io.Writer
	taken atomic.Int64 // bytes that w took
	meter meter

	full  chan []byte
	empty chan []byte
	ended chan struct{} // closed when the writing goroutine has ended
	err   error         // of w; to be read after ended
}

func newOutlet(w io.Writer) *outlet {
	o := &outlet{w: w, empty: make(chan []byte, outletBuffers)}
	for range outletBuffers {
		o.empty <- nil
	}
	return o
}

// redirect has it write to w from now on, of whose speed nothing is known. Nothing is being written.
func (o *outlet) redirect(w io.Writer) {
	o.w = w
	o.meter.forget()
}

// start begins to write. stop must follow. When ctx ends a write that waits is broken off if the writer has deadlines, as
// connections have; else whoever owns the writer has to close it. failed is called when the writer fails.
func (o *outlet) start(ctx context.Context, failed context.CancelCauseFunc) {
	o.full, o.ended, o.err = make(chan []byte, outletBuffers), make(chan struct{}), nil
	full, ended := o.full, o.ended
	release := context.AfterFunc(ctx, func() {
		if d, ok := o.w.(interface{ SetWriteDeadline(time.Time) error }); ok {
			_ = d.SetWriteDeadline(time.Unix(1, 0)) // it is being given up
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

// untaken is how many bytes the writer has taken that have not arrived yet, if it tells.
func (o *outlet) untaken() int {
	if w, ok := o.w.(interface{ Untaken() int }); ok {
		return w.Untaken()
	}
	return 0
}

// Write hands over a copy of b. It waits while too much is on its way.
func (o *outlet) Write(b []byte) (int, error) {
	buffer := <-o.empty
	o.full <- append(buffer, b...)
	return len(b), nil
}

// stop waits until all is written.
func (o *outlet) stop() error {
	close(o.full)
	<-o.ended
	return o.err
}

func broken(ctx context.Context) error {
	return fmt.Errorf("write memory pages: %w", context.Cause(ctx))
}
