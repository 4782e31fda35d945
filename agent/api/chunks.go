package api

import (
	"context"
	"io"

	"connectrpc.com/connect"
)

// chunkSize is how much of a file or a log goes into one message.
const chunkSize = 256 << 10

// chunkWriter sends what is written to it, in chunks that fit a message.
type chunkWriter func([]byte) error

func (send chunkWriter) Write(p []byte) (n int, err error) {
	for n < len(p) {
		part := p[n:min(n+chunkSize, len(p))]
		if err := send(part); err != nil {
			return n, err
		}
		n += len(part)
	}
	return n, nil
}

// upload is a request that sends a file: a header, then chunks. The node reads them with a [chunkReader].
type upload[Req, Resp any] struct {
	what   string // is being done, for errors
	open   func(context.Context) (*connect.ClientStreamForClientSimple[Req, Resp], error)
	header *Req
	chunk  func([]byte) *Req
}

// send sends all of file and returns the answer. If reading fails, the node sees the file cut.
func (u upload[Req, Resp]) send(ctx context.Context, file io.Reader) (*Resp, error) {
	ctx, cut := context.WithCancel(ctx)
	defer cut()
	stream, err := u.open(ctx)
	if err != nil {
		return nil, err
	}
	refused := stream.Send(u.header)
	if refused == nil {
		_, err := io.CopyBuffer(chunkWriter(func(p []byte) error {
			refused = stream.Send(u.chunk(p))
			return refused
		}), struct{ io.Reader }{file}, make([]byte, chunkSize)) // a file's own WriteTo would send smaller chunks
		if err != nil && refused == nil {
			// The stream must not be closed, not even after the cut: its end could overtake that, and the file pass for whole.
			return nil, Errorf(InvalidArgument, u.what, "reading it: %w", err)
		}
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return stream.CloseAndReceive() // says why, if a chunk was refused
}

// chunkReader reads the chunks of an [upload]. It ends with io.EOF only if the sender ended the stream in order.
type chunkReader[Req any] struct {
	stream *connect.ClientStream[Req]
	chunk  func(*Req) []byte
	rest   []byte
}

func readChunks[Req any](stream *connect.ClientStream[Req], chunk func(*Req) []byte) io.Reader {
	return &chunkReader[Req]{stream: stream, chunk: chunk}
}

func (r *chunkReader[Req]) Read(p []byte) (int, error) {
	for len(r.rest) == 0 {
		if !r.stream.Receive() {
			if err := r.stream.Err(); err != nil {
				return 0, err
			}
			return 0, io.EOF
		}
		r.rest = r.chunk(r.stream.Msg())
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}
