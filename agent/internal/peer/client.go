package peer

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/frame"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
	"github.com/drover-mesh/drover/transport/lasting"
	"github.com/drover-mesh/drover/transport/wire"
)

// Client is the target of a move, as its source calls it.
type Client struct {
	Node      string
	Transport *transport.Transport
	Link      *Link // nil: no call waits for it
}

// RTT implements [migrate.Target].
func (p Client) RTT() time.Duration { return p.Transport.RTT(p.Node) }

// Sent implements [migrate.Target].
func (p Client) Sent() int64 { return p.Transport.BytesSent(p.Node) }

// open begins a call. The stream ends with ctx.
func (p Client) open(ctx context.Context, kind transport.Kind, t wire.Type, c Request) (*stream, error) {
	conn, err := p.Transport.Dial(ctx, p.Node, kind)
	if err != nil {
		return nil, err
	}
	return p.begin(ctx, conn, t, c)
}

// begin begins a call on a new stream, which is its own from then on.
func (p Client) begin(ctx context.Context, conn *transport.Conn, t wire.Type, c Request) (*stream, error) {
	s := &stream{Conn: conn}
	s.stop = context.AfterFunc(ctx, func() { conn.Reset(transport.FirstUserCode) })
	if err := wire.WriteMessage(conn, t, c); err != nil {
		s.end()
		return nil, fmt.Errorf("calling %s: %w", p.Node, err)
	}
	return s, nil
}

// stream is a call under way.
type stream struct {
	*transport.Conn
	stop func() bool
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

// withRetry makes a call that may be made twice. If the link breaks it is made again.
func (p Client) withRetry(ctx context.Context, call func() error) error {
	return p.Link.retry(ctx, call(), call)
}

// call makes a call that has no body.
func (p Client) call(ctx context.Context, t wire.Type, c Request) (response, error) {
	s, err := p.open(ctx, transport.Move, t, c)
	if err != nil {
		return response{}, err
	}
	defer s.end()
	return readResponse(s)
}

// Upload makes a call that has a body, and waits for its answer.
func (p Client) Upload(ctx context.Context, t wire.Type, c Request, write func(io.Writer) error) error {
	answered, err := p.post(ctx, t, c, func(w io.Writer) error { return frame.WriteBody(w, write) })
	if err != nil {
		return err
	}
	return answered()
}

// post is send that returns once write has written the frames of the body. answered, which must be called, waits for the answer.
func (p Client) post(ctx context.Context, t wire.Type, c Request, write func(io.Writer) error) (answered func() error, err error) {
	u, err := p.upload(ctx, t, c)
	if err != nil {
		return nil, err
	}
	if err := write(u); err != nil {
		_ = u.Close()
		return nil, err
	}
	return func() error {
		defer u.Close()
		return u.answered()
	}, nil
}

// upload begins a call that has a body, which outlasts the connection that it begins on. It ends with ctx.
func (p Client) upload(ctx context.Context, t wire.Type, c Request) (upload, error) {
	c.Stream, c.Waits = rand.Text(), p.Link.resumeWindow()
	s, err := lasting.Open(ctx, func(ctx context.Context) (lasting.Conn, error) {
		conn, err := p.open(ctx, transport.Wide, t, c)
		if err != nil {
			return nil, err
		}
		return conn, nil
	}, p.Link.retry, p.RTT())
	return upload{s}, err
}

// upload is the body of a call on its way.
type upload struct{ *lasting.Sender }

// Write implements [io.Writer]. It prefers what the target says over the fact that it takes no more.
func (u upload) Write(b []byte) (int, error) {
	n, err := u.Sender.Write(b)
	if errors.Is(err, lasting.ErrAnswered) {
		err = cmp.Or(u.answered(), err)
	}
	return n, err
}

// answered waits for the target's last word.
func (u upload) answered() error {
	b, err := u.Answer()
	if err == nil {
		_, err = decodeResponse(wire.Message{Type: frame.Response, Body: b})
	}
	return err
}

// why prefers what the target says over the fact that it stopped listening.
func (s *stream) why(err error) error {
	_ = s.SetReadDeadline(time.Now().Add(time.Second))
	if a, said := readResponse(s); a.Error != "" {
		return said
	}
	return err
}

// Preflight implements [migrate.Target].
func (p Client) Preflight(ctx context.Context, plan migrate.Plan, f migrate.Facts) (migrate.Offer, error) {
	var a response
	ask := func() (err error) {
		a, err = p.call(ctx, frame.Preflight, Request{Plan: &plan, Facts: &f})
		return err
	}
	err := ask()
	switch {
	case plan.After != "": // it may be this agent for which the move begins again
		err = p.Link.retry(ctx, err, ask)
	case errors.Is(err, transport.ErrLost): // as that to an agent that has just started again; asking changes nothing
		err = ask()
	}
	if err != nil || a.Offer == nil {
		return migrate.Offer{}, err
	}
	return *a.Offer, nil
}

// Prepare implements [migrate.Target].
func (p Client) Prepare(ctx context.Context, plan migrate.Plan) error {
	return p.withRetry(ctx, func() error {
		_, err := p.call(ctx, frame.Prepare, Request{Plan: &plan})
		return err
	})
}

// Warm implements [migrate.Target].
func (p Client) Warm(ctx context.Context) error {
	return p.withRetry(ctx, func() error {
		_, err := p.Transport.Warm(ctx, p.Node)
		return err
	})
}

// SendLayer implements [migrate.Target].
func (p Client) SendLayer(ctx context.Context, plan migrate.Plan, d state.Digest, write func(io.Writer) error) error {
	return p.Upload(ctx, frame.Layer, Request{Move: plan.ID, Digest: d}, write)
}

// Files implements [migrate.Target].
func (p Client) Files(ctx context.Context, plan migrate.Plan, read func(io.Reader) error) error {
	return p.withRetry(ctx, func() error { return p.callForBody(ctx, frame.Files, Request{Move: plan.ID}, read) })
}

// callForBody makes a call that is answered with a body.
func (p Client) callForBody(ctx context.Context, t wire.Type, c Request, read func(io.Reader) error) error {
	s, err := p.open(ctx, transport.Wide, t, c)
	if err != nil {
		return err
	}
	defer s.end()
	if _, err := readResponse(s); err != nil {
		return err
	}
	return read(newBody(s.Conn))
}

// SendUpper implements [migrate.Target].
func (p Client) SendUpper(ctx context.Context, plan migrate.Plan, after int, write func(io.Writer) error) (applied func() error, err error) {
	return p.post(ctx, frame.Upper, Request{Move: plan.ID, After: after}, func(w io.Writer) error {
		if err := write(frame.DataWriter{W: w}); err != nil { // without a buffer, in which it would wait for the dump: it comes in whole blocks
			return err
		}
		return wire.WriteFrame(w, frame.End, nil)
	})
}

// SendPages implements [migrate.Target].
func (p Client) SendPages(ctx context.Context, plan migrate.Plan) (io.WriteCloser, error) {
	u, err := p.upload(ctx, frame.Pages, Request{Move: plan.ID})
	if err != nil {
		return nil, err
	}
	return pagesWriter{u}, nil
}

// pagesWriter sends a pod's memory.
type pagesWriter struct{ upload }

// Close implements [io.Closer]: all was written. The target's answer is waited for elsewhere.
func (w pagesWriter) Close() error { return w.CloseWrite() }

// Hurry implements [migrate.Target].
func (p Client) Hurry(ctx context.Context) error {
	reach := func() error {
		// The target is told by that connection to restore, which nobody has used while memory was sent: it may have been ended.
		told, err := p.Transport.Dial(ctx, p.Node, transport.Move)
		if err != nil {
			return err
		}
		told.Reset(transport.FirstUserCode)
		return p.Transport.Reach(ctx, p.Node)
	}
	if err := p.withRetry(ctx, reach); err != nil {
		return err
	}
	p.Link.stopRetrying()
	return nil
}

// Ready implements [migrate.Target].
func (p Client) Ready(ctx context.Context, plan migrate.Plan) error {
	if _, err := p.call(ctx, frame.Ready, Request{Move: plan.ID}); Disconnected(err) || errors.Is(err, migrate.ErrStopped) {
		return err
	}
	return ctx.Err() // an older release doesn't know the call
}

// Away implements [migrate.Target].
func (p Client) Away() time.Duration { return p.Link.downFor() }

// Restore implements [migrate.Target].
func (p Client) Restore(ctx context.Context, plan migrate.Plan, m migrate.Manifest) (migrate.Milestones, error) {
	s, err := p.open(ctx, transport.Move, frame.TakeOver, Request{Move: plan.ID, Manifest: &m})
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
		var a response
		if err := msg.Decode(&a); err != nil {
			return migrate.Milestone{}, err
		}
		if a.Error != "" {
			return migrate.Milestone{}, errors.New(a.Error)
		}
		return migrate.Milestone{}, io.EOF
	}
	return migrate.Milestone{}, fmt.Errorf("frame of type %d where a milestone should be", msg.Type)
}

// Close implements [migrate.Milestones].
func (m milestones) Close() error {
	m.end()
	return nil
}

// StandbyProgress asks what the node has of a standby in a store. One with an older release doesn't know the call, and has nothing.
func (p Client) StandbyProgress(ctx context.Context, in *checkpoint.Store, standby string) (arrived checkpoint.Arrived, err error) {
	err = p.withRetry(ctx, func() error {
		return p.callForBody(ctx, frame.Arrived, Request{Standby: standby}, func(r io.Reader) (err error) {
			arrived, err = in.Compare(standby, r)
			return err
		})
	})
	if _, said := errors.AsType[*remoteError](err); said {
		return nil, nil
	}
	return arrived, err
}
