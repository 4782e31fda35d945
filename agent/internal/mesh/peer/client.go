package peer

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/mesh/frame"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
	"github.com/drover-mesh/drover/transport/lasting"
	"github.com/drover-mesh/drover/transport/wire"
)

// Client sends requests to another node's agent. It implements [migrate.Target].
type Client struct {
	Node      string
	Transport *transport.Transport
	Link      *Link  // if nil, requests fail at once when the connection breaks
	Share     *Share // if nil, Sent counts all traffic to the node
}

// RTT implements [migrate.Target].
func (c Client) RTT() time.Duration { return c.Transport.RTT(c.Node) }

// Sent implements [migrate.Target].
func (c Client) Sent() int64 {
	if c.Share != nil {
		return c.Share.bytes()
	}
	return c.Transport.BytesSent(c.Node)
}

// open sends a request on a new stream. The stream is reset when ctx ends.
func (c Client) open(ctx context.Context, kind transport.Kind, t wire.Type, req Request) (*stream, error) {
	conn, err := c.Transport.Dial(ctx, c.Node, kind)
	if err != nil {
		return nil, err
	}
	return c.start(ctx, conn, t, req)
}

// start sends a request on conn, and takes ownership of conn.
func (c Client) start(ctx context.Context, conn *transport.Conn, t wire.Type, req Request) (*stream, error) {
	s := c.streamOf(ctx, conn)
	if err := wire.WriteMessage(conn, t, req); err != nil {
		s.end()
		return nil, fmt.Errorf("calling %s: %w", c.Node, s.withCause(err))
	}
	return s, nil
}

func (c Client) streamOf(ctx context.Context, conn *transport.Conn) *stream {
	s := &stream{Conn: conn, cause: func() error { return context.Cause(ctx) }, share: c.Share}
	s.stop = context.AfterFunc(ctx, func() { conn.Reset(transport.FirstUserCode) })
	return s
}

// stream carries one request and its response.
type stream struct {
	*transport.Conn
	cause func() error // why the request's context has ended
	stop  func() bool
	share *Share // may be nil
}

// withCause replaces the error of a stream that its context has reset, which says only that it is closed. It does not wrap the
// cause: a move that fails cancels its other requests, and must not count as cancelled.
func (s *stream) withCause(err error) error {
	if errors.Is(err, net.ErrClosed) && s.cause() != nil {
		return fmt.Errorf("gave up the request: %s", s.cause().Error())
	}
	return err
}

// Read implements [io.Reader].
func (s *stream) Read(b []byte) (int, error) {
	n, err := s.Conn.Read(b)
	return n, s.withCause(err)
}

// Write implements [io.Writer].
func (s *stream) Write(b []byte) (int, error) {
	if s.share != nil {
		s.share.queued.Add(int64(len(b)))
	}
	n, err := s.Conn.Write(b)
	return n, s.withCause(err)
}

func (s *stream) end() {
	s.stop()
	_ = s.Conn.Close()
}

// Close implements [lasting.Conn].
func (s *stream) Close() error {
	s.end()
	return nil
}

// Abandon implements [lasting.Conn].
func (s *stream) Abandon() {
	s.stop()
	s.Reset(abandoned)
}

// withRetry runs an idempotent request, and repeats it if the link breaks.
func (c Client) withRetry(ctx context.Context, call func() error) error {
	return c.Link.retry(ctx, call(), call)
}

// call sends a request without a body and returns the response.
func (c Client) call(ctx context.Context, t wire.Type, req Request) (response, error) {
	s, err := c.open(ctx, transport.Move, t, req)
	if err != nil {
		return response{}, err
	}
	defer s.end()
	return readResponse(s)
}

// Upload sends a request with a body and waits for the response.
func (c Client) Upload(ctx context.Context, t wire.Type, req Request, write func(io.Writer) error) error {
	wait, err := c.post(ctx, t, req, func(w io.Writer) error { return frame.WriteBody(w, write) })
	if err != nil {
		return err
	}
	return wait()
}

// post sends a request, and returns once write has written the body's frames. The caller must call wait, which waits for the
// response.
func (c Client) post(ctx context.Context, t wire.Type, req Request, write func(io.Writer) error) (wait func() error, err error) {
	u, err := c.upload(ctx, t, req)
	if err != nil {
		return nil, err
	}
	if err := write(u); err != nil {
		_ = u.Close()
		return nil, err
	}
	return func() error {
		defer u.Close()
		return u.wait()
	}, nil
}

// upload starts a request with a body, on a stream that resumes after a lost connection. It is aborted when ctx ends.
func (c Client) upload(ctx context.Context, t wire.Type, req Request) (upload, error) {
	req.Stream, req.Waits = rand.Text(), c.Link.resumeWindow()
	s, err := lasting.Open(ctx, func(ctx context.Context) (lasting.Conn, error) {
		conn, err := c.open(ctx, transport.Wide, t, req)
		if err != nil {
			return nil, err
		}
		return conn, nil
	}, c.Link.retry, c.RTT())
	return upload{s}, err
}

// upload is a request body that is being sent.
type upload struct{ *lasting.Sender }

// Write implements [io.Writer]. If the target has already responded, it returns the target's error.
func (u upload) Write(b []byte) (int, error) {
	n, err := u.Sender.Write(b)
	if errors.Is(err, lasting.ErrAnswered) {
		err = cmp.Or(u.wait(), err)
	}
	return n, err
}

// wait waits for the target's response.
func (u upload) wait() error {
	b, err := u.Answer()
	if err == nil {
		_, err = decodeResponse(wire.Message{Type: frame.Response, Body: b})
	}
	return err
}

// explain returns the error that the target has sent, if any, and otherwise the write error err.
func (s *stream) explain(err error) error {
	_ = s.SetReadDeadline(time.Now().Add(time.Second))
	if resp, remote := readResponse(s); resp.Error != "" {
		return remote
	}
	return err
}

// Preflight implements [migrate.Target].
func (c Client) Preflight(ctx context.Context, plan migrate.Plan, f migrate.Facts) (migrate.Offer, error) {
	var resp response
	send := func() (err error) {
		resp, err = c.call(ctx, frame.Preflight, Request{Plan: &plan, Facts: &f})
		return err
	}
	err := send()
	switch {
	case plan.After != "": // a retried move: the target's agent may still be restarting
		err = c.Link.retry(ctx, err, send)
	case errors.Is(err, transport.ErrLost): // the target's agent may have just restarted; preflight is idempotent
		err = send()
	}
	if err != nil || resp.Offer == nil {
		return migrate.Offer{}, err
	}
	return *resp.Offer, nil
}

// Prepare implements [migrate.Target].
func (c Client) Prepare(ctx context.Context, plan migrate.Plan) error {
	return c.withRetry(ctx, func() error {
		_, err := c.call(ctx, frame.Prepare, Request{Plan: &plan})
		return err
	})
}

// Warm implements [migrate.Target].
func (c Client) Warm(ctx context.Context) error {
	return c.withRetry(ctx, func() error {
		_, err := c.Transport.Warm(ctx, c.Node)
		return err
	})
}

// SendLayer implements [migrate.Target].
func (c Client) SendLayer(ctx context.Context, plan migrate.Plan, d state.Digest, write func(io.Writer) error) error {
	return c.Upload(ctx, frame.Layer, Request{Move: plan.ID, Digest: d}, write)
}

// Files implements [migrate.Target].
func (c Client) Files(ctx context.Context, plan migrate.Plan, read func(io.Reader) error) error {
	return c.withRetry(ctx, func() error { return c.callForBody(ctx, frame.Files, Request{Move: plan.ID}, read) })
}

// callForBody sends a request whose response has a body.
func (c Client) callForBody(ctx context.Context, t wire.Type, req Request, read func(io.Reader) error) error {
	s, err := c.open(ctx, transport.Wide, t, req)
	if err != nil {
		return err
	}
	defer s.end()
	if _, err := readResponse(s); err != nil {
		return err
	}
	return s.withCause(read(newBody(s.Conn)))
}

// SendUpper implements [migrate.Target].
func (c Client) SendUpper(ctx context.Context, plan migrate.Plan, after int, write func(io.Writer) error) (applied func() error, err error) {
	return c.post(ctx, frame.Upper, Request{Move: plan.ID, After: after}, func(w io.Writer) error {
		if err := write(frame.DataWriter{W: w}); err != nil { // unbuffered: the data comes in whole blocks, and a buffer would hold some back during the dump
			return err
		}
		return wire.WriteFrame(w, frame.End, nil)
	})
}

// SendPages implements [migrate.Target].
func (c Client) SendPages(ctx context.Context, plan migrate.Plan) (io.WriteCloser, error) {
	u, err := c.upload(ctx, frame.Pages, Request{Move: plan.ID})
	if err != nil {
		return nil, err
	}
	return pagesWriter{u}, nil
}

// pagesWriter sends a pod's memory.
type pagesWriter struct{ upload }

// Close marks the end of the pages. It does not wait for the target's response.
func (w pagesWriter) Close() error { return w.CloseWrite() }

// Hurry implements [migrate.Target].
func (c Client) Hurry(ctx context.Context) error {
	reach := func() error {
		// The restore request uses the control connection. That was idle while memory was sent, and may have been closed.
		conn, err := c.Transport.Dial(ctx, c.Node, transport.Move)
		if err != nil {
			return err
		}
		conn.Reset(transport.FirstUserCode)
		return c.Transport.Reach(ctx, c.Node)
	}
	if err := c.withRetry(ctx, reach); err != nil {
		return err
	}
	c.Link.stopRetrying()
	return nil
}

// Ready implements [migrate.Target].
func (c Client) Ready(ctx context.Context, plan migrate.Plan) error {
	if _, err := c.call(ctx, frame.Ready, Request{Move: plan.ID}); Disconnected(err) || errors.Is(err, migrate.ErrStopped) {
		return err
	}
	return ctx.Err() // older releases don't know this request, so other errors are ignored
}

// Away implements [migrate.Target].
func (c Client) Away() time.Duration { return c.Link.downFor() }

// Restore implements [migrate.Target].
func (c Client) Restore(ctx context.Context, plan migrate.Plan, m migrate.Manifest) (migrate.Milestones, error) {
	s, err := c.open(ctx, transport.Move, frame.TakeOver, Request{Move: plan.ID, Manifest: &m})
	if err != nil {
		return nil, err
	}
	return milestones{s}, nil
}

type milestones struct{ *stream }

// Next implements [migrate.Milestones].
func (m milestones) Next() (migrate.Milestone, error) {
	msg, err := wire.ReadMessage(m.stream, frame.MaxMessage)
	if err != nil {
		return migrate.Milestone{}, err
	}
	switch msg.Type {
	case frame.Milestone:
		var x migrate.Milestone
		return x, msg.Decode(&x)
	case frame.Response:
		var resp response
		if err := msg.Decode(&resp); err != nil {
			return migrate.Milestone{}, err
		}
		if resp.Error != "" {
			return migrate.Milestone{}, errors.New(resp.Error)
		}
		return migrate.Milestone{}, io.EOF
	}
	return migrate.Milestone{}, fmt.Errorf("expected a milestone, got a frame of type %d", msg.Type)
}

// Close implements [migrate.Milestones].
func (m milestones) Close() error {
	m.end()
	return nil
}

// StandbyProgress asks how much of a standby the node has already received. An older release doesn't know this request, and is
// treated as having nothing.
func (c Client) StandbyProgress(ctx context.Context, in *checkpoint.Store, standby string) (arrived checkpoint.Arrived, err error) {
	err = c.withRetry(ctx, func() error {
		return c.callForBody(ctx, frame.Arrived, Request{Standby: standby}, func(r io.Reader) (err error) {
			arrived, err = in.Compare(standby, r)
			return err
		})
	})
	if _, remote := errors.AsType[*remoteError](err); remote {
		return nil, nil
	}
	return arrived, err
}
