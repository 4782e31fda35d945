package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"

	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
	"github.com/drover-mesh/drover/transport/wire"
)

// moveServer answers the calls of moves that come to this node, and of nodes that lack layers.
type moveServer struct {
	arrivals *migrate.Arrivals
	layers   layerSource
	lender   pageLender
	holder   packetHolder
	standbys standbyKeeper
	incoming *incoming
	prepared func(context.Context) // called when this node has prepared for a pod, and has said so; may be nil
	log      *slog.Logger
}

// layerSource has layers that other nodes may want.
type layerSource interface {
	Has(layer state.Digest) bool
	Export(ctx context.Context, layer state.Digest, w io.Writer) error
}

// standbyKeeper takes standbys of pods that run on another node.
type standbyKeeper interface {
	Receive(ctx context.Context, from string, r io.ReadCloser) error
	// Describe writes what has arrived of one. What is still on its way of it is given up.
	Describe(ctx context.Context, from, standby string, w io.Writer) error
}

// pageLender has memory of pods that run elsewhere already.
type pageLender interface {
	// Lend begins to read pages of a move's frozen copy for its target, which lacks left pages. The error is errGone if there is
	// no copy any more, or not all of it.
	Lend(ctx context.Context, peer string, c call) (write func(io.Writer) error, err error)
}

// packetHolder has packets of pods that were to come.
type packetHolder interface {
	// HandBack returns those that are held here for the pod of a move that is undone, whose source asks for them. With an error some are lost.
	HandBack(ctx context.Context, peer, move string) (route.Packets, error)
}

// serve answers the streams of a listener until ctx ends, and waits for them.
func (s moveServer) serve(ctx context.Context, ln net.Listener) error {
	return serveStreams(ctx, ln, func(c *transport.Conn) {
		if err := s.answer(ctx, c); err != nil {
			s.log.Debug("answering a call of a move", "peer", c.Peer(), "err", err)
		}
	})
}

// answer answers one call. The error is that of the stream.
func (s moveServer) answer(ctx context.Context, conn *transport.Conn) error {
	msg, err := wire.ReadMessage(conn, maxCall)
	if err != nil {
		return err
	}
	var c call
	if err := msg.Decode(&c); err != nil {
		return err
	}
	switch msg.Type {
	case frameFetch:
		return s.sendLayer(ctx, conn, c.Digest)
	case frameGet:
		return s.give(ctx, conn, answer{Packed: c.Packed}, func() (func(io.Writer) error, error) { return s.lender.Lend(ctx, conn.Peer(), c) })
	case frameFiles:
		return s.give(ctx, conn, answer{}, func() (func(io.Writer) error, error) { return s.arrivals.Files(ctx, conn.Peer(), c.Move) })
	case frameArrived:
		describe := func(w io.Writer) error { return s.standbys.Describe(ctx, conn.Peer(), c.Standby, w) }
		return s.give(ctx, conn, answer{}, func() (func(io.Writer) error, error) { return describe, nil })
	case frameHeld:
		return s.sendHeld(ctx, conn, c.Move)
	case frameLayer, frameUpper, framePages, frameStandby:
		return s.receive(ctx, conn, msg.Type, c)
	}
	var a answer
	if err := s.do(ctx, conn, msg.Type, c, &a); err != nil {
		s.log.Warn("a call of a move failed", "peer", conn.Peer(), "move", c.Move, "err", err)
		a = failure(ctx, err)
	}
	err = wire.WriteMessage(conn, frameAnswer, a)
	if msg.Type == framePrepare && a.Error == "" && s.prepared != nil {
		s.prepared(ctx)
	}
	return err
}

// sendLayer sends a layer to a node that lacks it. What breaks in the middle of it breaks the stream.
func (s moveServer) sendLayer(ctx context.Context, conn *transport.Conn, layer state.Digest) error {
	if !s.layers.Has(layer) {
		return wire.WriteMessage(conn, frameAnswer, answer{Error: fmt.Sprintf("there is no layer %.80s", string(layer))})
	}
	if err := wire.WriteMessage(conn, frameAnswer, answer{}); err != nil {
		return err
	}
	err := writeBody(conn, func(w io.Writer) error { return s.layers.Export(ctx, layer, w) })
	if err != nil {
		conn.Reset(transport.FirstUserCode)
	}
	return err
}

// give answers, and then sends what find finds. What breaks in the middle of it breaks the stream.
func (s moveServer) give(ctx context.Context, conn *transport.Conn, found answer, find func() (write func(io.Writer) error, err error)) error {
	write, err := find()
	if err != nil {
		return wire.WriteMessage(conn, frameAnswer, failure(ctx, err))
	}
	if err := wire.WriteMessage(conn, frameAnswer, found); err != nil {
		return err
	}
	if err := writeBody(conn, write); err != nil {
		conn.Reset(transport.FirstUserCode)
		return err
	}
	return nil
}

func (s moveServer) do(ctx context.Context, conn *transport.Conn, t wire.Type, c call, a *answer) error {
	peer := conn.Peer()
	switch t {
	case framePreflight:
		if c.Plan == nil || c.Facts == nil {
			return errors.New("a preflight without plan or facts")
		}
		offer, err := s.arrivals.Preflight(ctx, peer, *c.Plan, *c.Facts)
		a.Offer = &offer
		return err
	case framePrepare:
		if c.Plan == nil {
			return errors.New("a call without a plan")
		}
		return s.arrivals.Prepare(ctx, peer, *c.Plan)
	case frameImages:
		return s.images(ctx, conn, c.Move)
	case frameReady:
		return s.arrivals.Ready(ctx, peer, c.Move)
	case frameTakeOver:
		if c.Manifest == nil {
			return errors.New("a take-over without a manifest")
		}
		return s.takeOver(conn, c)
	}
	return fmt.Errorf("a call of type %d is not known here", t)
}

// images receives the images of one stream.
func (s moveServer) images(ctx context.Context, conn *transport.Conn, move string) error {
	for {
		more, err := s.image(ctx, conn, move)
		if err != nil {
			s.arrivals.Lost(conn.Peer(), move, err)
		}
		if err != nil || !more {
			return err
		}
	}
}

// image receives an image, or the end of the stream.
func (s moveServer) image(ctx context.Context, conn *transport.Conn, move string) (more bool, err error) {
	t, payload, err := wire.ReadFrame(conn, maxData)
	if err != nil {
		return false, err
	}
	if t == frameEnd {
		return false, nil
	}
	if t != frameImage {
		return false, fmt.Errorf("frame of type %d where an image should begin", t)
	}
	var i image
	if err := (wire.Message{Type: t, Body: payload}).Decode(&i); err != nil {
		return false, err
	}
	return true, s.arrivals.Image(ctx, conn.Peer(), move, i.Name, newBody(conn))
}

// takeOver tells the source of each milestone. A source that can't be reached must not hold up its pod.
func (s moveServer) takeOver(conn *transport.Conn, c call) error {
	news := make(chan migrate.Milestone, 8) // more than there are
	var telling sync.WaitGroup
	telling.Go(func() {
		for m := range news {
			if err := wire.WriteMessage(conn, frameMilestone, m); err != nil {
				s.log.Debug("telling a source how its move goes on", "peer", conn.Peer(), "err", err)
			}
		}
	})
	defer telling.Wait()
	defer close(news)
	return s.arrivals.TakeOver(conn.Peer(), c.Move, *c.Manifest, func(m migrate.Milestone) { news <- m })
}
