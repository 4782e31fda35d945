package frame

import (
	"bufio"
	"errors"
	"fmt"
	"io"

	"github.com/drover-mesh/drover/transport/wire"
)

// WriteBody sends the output of write as a body: data frames followed by an end frame.
func WriteBody(w io.Writer, write func(io.Writer) error) error {
	return WriteBodyBuffered(w, bufio.NewWriterSize(DataWriter{W: w}, Chunk), write)
}

// WriteBodyBuffered is [WriteBody] with a reusable buffer. b must write to a [DataWriter] for w.
func WriteBodyBuffered(w io.Writer, b *bufio.Writer, write func(io.Writer) error) error {
	if err := write(b); err != nil {
		return err
	}
	if err := b.Flush(); err != nil {
		return err
	}
	return wire.WriteFrame(w, End, nil)
}

// DataWriter sends each write as data frames.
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

// Body reads a body. It returns io.EOF at the end frame, and io.ErrUnexpectedEOF if the stream ends before that.
type Body struct {
	r     io.Reader
	abort func()
	left  int // unread bytes of the current frame
	ended bool
}

// NewBody reads a body from r. Closing the body calls abort, if that is not nil.
func NewBody(r io.Reader, abort func()) *Body { return &Body{r: r, abort: abort} }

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
			return 0, fmt.Errorf("unexpected frame of type %d in a body", t)
		}
	}
	n, err := b.r.Read(p[:min(len(p), b.left)])
	b.left -= n
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

// Ended reports whether the body was read to its end.
func (b *Body) Ended() bool { return b.ended }

// Close aborts the stream, which unblocks a pending Read.
func (b *Body) Close() error {
	if b.abort != nil {
		b.abort()
	}
	return nil
}
