package peer

import (
	"bufio"
	"context"
	"io"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/internal/frame"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/transport"
	"github.com/drover-mesh/drover/transport/wire"
)

// SendImages implements [migrate.Target].
func (p Client) SendImages(ctx context.Context, plan migrate.Plan) (migrate.ImageWriter, error) {
	s, err := p.open(ctx, transport.Bulk, frame.Images, Request{Move: plan.ID})
	if err != nil {
		return nil, err
	}
	out := bufio.NewWriterSize(s, frame.Chunk)
	return &imageWriter{stream: s, out: out, body: bufio.NewWriterSize(frame.DataWriter{W: out}, frame.Chunk)}, nil
}

// linger is how long an image waits for others to share its packet, unless it is the last. There is one of some dozen bytes for each TCP
// connection, and a packet costs both ends more than CRIU needs to write it.
const linger = 2 * time.Millisecond

// imageWriter writes images to a stream. Its buffers are used for all of them.
type imageWriter struct {
	*stream

	mu   sync.Mutex
	out  *bufio.Writer
	body *bufio.Writer
	due  *time.Timer // nil while nothing lingers
}

// Send implements [migrate.ImageWriter].
func (w *imageWriter) Send(_ context.Context, name string, write func(io.Writer) (migrate.File, error)) (f migrate.File, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := wire.WriteMessage(w.out, frame.Image, image{name}); err != nil {
		return f, w.why(err)
	}
	err = frame.WriteBodyBuffered(w.out, w.body, func(b io.Writer) (err error) {
		f, err = write(b)
		return err
	})
	if err != nil {
		return f, w.why(err)
	}
	if w.due == nil {
		w.due = time.AfterFunc(linger, w.flush)
	}
	return f, nil
}

func (w *imageWriter) flush() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.due = nil
	_ = w.out.Flush() // its next use has the error
}

// Close implements [migrate.ImageWriter].
func (w *imageWriter) Close() error {
	defer w.end()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.due != nil {
		w.due.Stop()
	}
	err := wire.WriteFrame(w.out, frame.End, nil)
	if err == nil {
		err = w.out.Flush()
	}
	if err != nil {
		return w.why(err)
	}
	return nil
}
