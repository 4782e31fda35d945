package agent

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
	"github.com/drover-mesh/drover/transport/lasting"
	"github.com/drover-mesh/drover/transport/wire"
)

// peer is the target of a move, as its source calls it.
type peer struct {
	node      string
	transport *transport.Transport
	link      *link // nil: no call waits for it
}

var _ migrate.Target = peer{}

// RTT implements [migrate.Target].
func (p peer) RTT() time.Duration { return p.transport.RTT(p.node) }

// Sent implements [migrate.Target].
func (p peer) Sent() int64 { return p.transport.BytesSent(p.node) }

// open begins a call. The stream ends with ctx.
func (p peer) open(ctx context.Context, kind transport.Kind, t wire.Type, c call) (*stream, error) {
	conn, err := p.transport.Dial(ctx, p.node, kind)
	if err != nil {
		return nil, err
	}
	return p.begin(ctx, conn, t, c)
}

// begin begins a call on a new stream, which is its own from then on.
func (p peer) begin(ctx context.Context, conn *transport.Conn, t wire.Type, c call) (*stream, error) {
	s := &stream{Conn: conn}
	s.stop = context.AfterFunc(ctx, func() { conn.Reset(transport.FirstUserCode) })
	if err := wire.WriteMessage(conn, t, c); err != nil {
		s.end()
		return nil, fmt.Errorf("calling %s: %w", p.node, err)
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

// patiently makes a call that may be made twice. If the link breaks it is made again.
func (p peer) patiently(ctx context.Context, call func() error) error {
	return p.link.again(ctx, call(), call)
}

// ask makes a call that has no body.
func (p peer) ask(ctx context.Context, t wire.Type, c call) (answer, error) {
	s, err := p.open(ctx, transport.Move, t, c)
	if err != nil {
		return answer{}, err
	}
	defer s.end()
	return readAnswer(s)
}

// send makes a call that has a body, and waits for its answer.
func (p peer) send(ctx context.Context, t wire.Type, c call, write func(io.Writer) error) error {
	answered, err := p.post(ctx, t, c, func(w io.Writer) error { return writeBody(w, write) })
	if err != nil {
		return err
	}
	return answered()
}

// post is send that returns once write has written the frames of the body. answered, which must be called, waits for the answer.
func (p peer) post(ctx context.Context, t wire.Type, c call, write func(io.Writer) error) (answered func() error, err error) {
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
func (p peer) upload(ctx context.Context, t wire.Type, c call) (upload, error) {
	c.Stream, c.Waits = rand.Text(), p.link.waitsFor()
	s, err := lasting.Open(ctx, func(ctx context.Context) (lasting.Conn, error) {
		conn, err := p.open(ctx, transport.Wide, t, c)
		if err != nil {
			return nil, err
		}
		return conn, nil
	}, p.link.again, p.RTT())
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
		_, err = answerOf(wire.Message{Type: frameAnswer, Body: b})
	}
	return err
}

// why prefers what the target says over the fact that it stopped listening.
func (s *stream) why(err error) error {
	_ = s.SetReadDeadline(time.Now().Add(time.Second))
	if a, said := readAnswer(s); a.Error != "" {
		return said
	}
	return err
}

// Preflight implements [migrate.Target].
func (p peer) Preflight(ctx context.Context, plan migrate.Plan, f migrate.Facts) (migrate.Offer, error) {
	var a answer
	ask := func() (err error) {
		a, err = p.ask(ctx, framePreflight, call{Plan: &plan, Facts: &f})
		return err
	}
	err := ask()
	switch {
	case plan.After != "": // it may be this agent for which the move begins again
		err = p.link.again(ctx, err, ask)
	case errors.Is(err, transport.ErrLost): // as that to an agent that has just started again; asking changes nothing
		err = ask()
	}
	if err != nil || a.Offer == nil {
		return migrate.Offer{}, err
	}
	return *a.Offer, nil
}

// Prepare implements [migrate.Target].
func (p peer) Prepare(ctx context.Context, plan migrate.Plan) error {
	return p.patiently(ctx, func() error {
		_, err := p.ask(ctx, framePrepare, call{Plan: &plan})
		return err
	})
}

// Warm implements [migrate.Target].
func (p peer) Warm(ctx context.Context) error {
	return p.patiently(ctx, func() error {
		_, err := p.transport.Warm(ctx, p.node)
		return err
	})
}

// SendLayer implements [migrate.Target].
func (p peer) SendLayer(ctx context.Context, plan migrate.Plan, d state.Digest, write func(io.Writer) error) error {
	return p.send(ctx, frameLayer, call{Move: plan.ID, Digest: d}, write)
}

// Files implements [migrate.Target].
func (p peer) Files(ctx context.Context, plan migrate.Plan, read func(io.Reader) error) error {
	return p.patiently(ctx, func() error { return p.askBody(ctx, frameFiles, call{Move: plan.ID}, read) })
}

// askBody makes a call that is answered with a body.
func (p peer) askBody(ctx context.Context, t wire.Type, c call, read func(io.Reader) error) error {
	s, err := p.open(ctx, transport.Wide, t, c)
	if err != nil {
		return err
	}
	defer s.end()
	if _, err := readAnswer(s); err != nil {
		return err
	}
	return read(newBody(s.Conn))
}

// SendUpper implements [migrate.Target].
func (p peer) SendUpper(ctx context.Context, plan migrate.Plan, after int, write func(io.Writer) error) (applied func() error, err error) {
	return p.post(ctx, frameUpper, call{Move: plan.ID, After: after}, func(w io.Writer) error {
		if err := write(dataWriter{w}); err != nil { // without a buffer, in which it would wait for the dump: it comes in whole blocks
			return err
		}
		return wire.WriteFrame(w, frameEnd, nil)
	})
}

// SendPages implements [migrate.Target].
func (p peer) SendPages(ctx context.Context, plan migrate.Plan) (io.WriteCloser, error) {
	u, err := p.upload(ctx, framePages, call{Move: plan.ID})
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
func (p peer) Hurry(ctx context.Context) error {
	reach := func() error {
		// The target is told by that connection to restore, which nobody has used while memory was sent: it may have been ended.
		told, err := p.transport.Dial(ctx, p.node, transport.Move)
		if err != nil {
			return err
		}
		told.Reset(transport.FirstUserCode)
		return p.transport.Reach(ctx, p.node)
	}
	if err := p.patiently(ctx, reach); err != nil {
		return err
	}
	p.link.hurry()
	return nil
}

// Ready implements [migrate.Target].
func (p peer) Ready(ctx context.Context, plan migrate.Plan) error {
	if _, err := p.ask(ctx, frameReady, call{Move: plan.ID}); lost(err) || errors.Is(err, migrate.ErrStopped) {
		return err
	}
	return ctx.Err() // an older release doesn't know the call
}

// Away implements [migrate.Target].
func (p peer) Away() time.Duration { return p.link.down() }

// Restore implements [migrate.Target].
func (p peer) Restore(ctx context.Context, plan migrate.Plan, m migrate.Manifest) (migrate.Milestones, error) {
	s, err := p.open(ctx, transport.Move, frameTakeOver, call{Move: plan.ID, Manifest: &m})
	if err != nil {
		return nil, err
	}
	return milestones{s}, nil
}

type milestones struct{ *stream }

// Next implements [migrate.Milestones].
func (m milestones) Next() (migrate.Milestone, error) {
	msg, err := wire.ReadMessage(m.stream, maxCall)
	if err != nil {
		return migrate.Milestone{}, err
	}
	switch msg.Type {
	case frameMilestone:
		var x migrate.Milestone
		return x, msg.Decode(&x)
	case frameAnswer:
		var a answer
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
