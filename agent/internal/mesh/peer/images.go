package peer

import (
	"bufio"
	"context"
	"io"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/internal/mesh/frame"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/transport"
	"github.com/drover-mesh/drover/transport/wire"
)

// SendImages implements [migrate.Target].
func (c Client) SendImages(ctx context.Context, plan migrate.Plan) (migrate.ImageWriter, error) {
	kind := transport.Bulk
	if c.Lossy() {
		kind = transport.Wide // only this kind can use TCP and redundancy
	}
	s, err := c.open(ctx, kind, frame.Images, Request{Move: plan.ID})
	if err != nil {
		return nil, err
	}
	out := bufio.NewWriterSize(s, frame.Chunk)
	return &imageWriter{stream: s, out: out, body: bufio.NewWriterSize(frame.DataWriter{W: out}, frame.Chunk)}, nil
}

// linger is how long an image waits in the buffer so that several images share a packet; the last one doesn't wait. CRIU writes
// a tiny image for each TCP connection, and a packet for each would cost more than writing the image.
const linger = 2 * time.Millisecond

// imageWriter writes CRIU images to a stream. It reuses its buffers for all images.
type imageWriter struct {
	*stream

	mu    sync.Mutex
	out   *bufio.Writer
	body  *bufio.Writer
	timer *time.Timer // the pending flush, or nil
}

// Send implements [migrate.ImageWriter].
func (w *imageWriter) Send(_ context.Context, name string, write func(io.Writer) (migrate.File, error)) (f migrate.File, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := wire.WriteMessage(w.out, frame.Image, image{name}); err != nil {
		return f, w.explain(err)
	}
	err = frame.WriteBodyBuffered(w.out, w.body, func(b io.Writer) (err error) {
		f, err = write(b)
		return err
	})
	if err != nil {
		return f, w.explain(err)
	}
	if w.timer == nil {
		w.timer = time.AfterFunc(linger, w.flush)
	}
	return f, nil
}

func (w *imageWriter) flush() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer = nil
	_ = w.out.Flush() // the next write returns the error
}

// Close implements [migrate.ImageWriter].
func (w *imageWriter) Close() error {
	defer w.end()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer != nil {
		w.timer.Stop()
	}
	err := wire.WriteFrame(w.out, frame.End, nil)
	if err == nil {
		err = w.out.Flush()
	}
	if err != nil {
		return w.explain(err)
	}
	return nil
}
