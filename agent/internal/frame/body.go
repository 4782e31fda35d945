package frame

import (
	"bufio"
	"errors"
	"fmt"
	"io"

	"github.com/drover-mesh/drover/transport/wire"
)

// WriteBody sends what write writes as a body.
func WriteBody(w io.Writer, write func(io.Writer) error) error {
	return WriteBodyBuffered(w, bufio.NewWriterSize(DataWriter{W: w}, Chunk), write)
}

// WriteBodyBuffered is writeBody by a buffer before a dataWriter to w.
func WriteBodyBuffered(w io.Writer, b *bufio.Writer, write func(io.Writer) error) error {
	if err := write(b); err != nil {
		return err
	}
	if err := b.Flush(); err != nil {
		return err
	}
	return wire.WriteFrame(w, End, nil)
}

// DataWriter sends each write as frames of data.
type DataWriter struct{ W io.Writer }

func (d DataWriter) Write(p []byte) (n int, err error) {
	for n < len(p) {
		part := p[n:min(n+Chunk, len(p))]
		if err := wire.WriteFrame(d.W, Data, part); err != nil {
			return n, err
		}
		n += len(part)
	}
	return n, nil
}

// Body reads a body: io.EOF is its end, and a stream that ends before is an error. Close gives it up.
type Body struct {
	r     io.Reader
	close func()
	left  int // of the frame that is being read
	ended bool
}

// Close implements [io.Closer]. A Read that waits returns.
func (b *Body) Close() error {
	if b.close != nil {
		b.close()
	}
	return nil
}

func (b *Body) Read(p []byte) (int, error) {
	for b.left == 0 {
		if b.ended {
			return 0, io.EOF
		}
		t, n, err := wire.ReadHeader(b.r, MaxData)
		switch {
		case errors.Is(err, io.EOF):
			return 0, io.ErrUnexpectedEOF
		case err != nil:
			return 0, err
		case t == End && n == 0:
			b.ended = true
		case t == Data:
			b.left = n
		default:
			return 0, fmt.Errorf("frame of type %d within a body", t)
		}
	}
	n, err := b.r.Read(p[:min(len(p), b.left)])
	b.left -= n
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

// NewBody reads a body from r. Closing the body calls abort, if that is not nil.
func NewBody(r io.Reader, abort func()) *Body { return &Body{r: r, close: abort} }

// Ended reports whether the body was read to its end.
func (b *Body) Ended() bool { return b.ended }
