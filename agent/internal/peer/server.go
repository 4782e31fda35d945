package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"

	"github.com/drover-mesh/drover/agent/internal/frame"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
	"github.com/drover-mesh/drover/transport/wire"
)

// Server answers the calls of moves that come to this node, and of nodes that lack layers.
type Server struct {
	Arrivals *migrate.Arrivals
	Layers   layerSource
	Pages    pageServer
	Packets  packetBuffer
	Standbys standbyReceiver
	Uploads  *Uploads
	Prepared func(context.Context) // called when this node has prepared for a pod, and has said so; may be nil
	Log      *slog.Logger
}

// layerSource has layers that other nodes may want.
type layerSource interface {
	Has(layer state.Digest) bool
	Export(ctx context.Context, layer state.Digest, w io.Writer) error
}

// standbyReceiver takes standbys of pods that run on another node.
type standbyReceiver interface {
	Receive(ctx context.Context, from string, r io.ReadCloser) error
	// Describe writes what has arrived of one. What is still on its way of it is given up.
	Describe(ctx context.Context, from, standby string, w io.Writer) error
}

// pageServer has memory of pods that run elsewhere already.
type pageServer interface {
	// ReadPages begins to read pages of a move's frozen copy for its target, which lacks left pages. The error is errGone if there is
	// no copy any more, or not all of it.
	ReadPages(ctx context.Context, peer string, c Request) (write func(io.Writer) error, err error)
}

// packetBuffer has packets of pods that were to come.
type packetBuffer interface {
	// HandBack returns those that are held here for the pod of a move that is undone, whose source asks for them. With an error some are lost.
	HandBack(ctx context.Context, peer, move string) (route.Packets, error)
}

// Serve answers the streams of a listener until ctx ends, and waits for them.
func (s Server) Serve(ctx context.Context, ln net.Listener) error {
	return ServeStreams(ctx, ln, func(c *transport.Conn) {
		if err := s.handle(ctx, c); err != nil {
			s.Log.Debug("answering a call of a move", "peer", c.Peer(), "err", err)
		}
	})
}

// handle answers one call. The error is that of the stream.
func (s Server) handle(ctx context.Context, conn *transport.Conn) error {
	msg, err := wire.ReadMessage(conn, frame.MaxMessage)
	if err != nil {
		return err
	}
	var c Request
	if err := msg.Decode(&c); err != nil {
		return err
	}
	switch msg.Type {
	case frame.Fetch:
		return s.sendLayer(ctx, conn, c.Digest)
	case frame.Get:
		return s.respondWithBody(ctx, conn, response{Packed: c.Packed}, func() (func(io.Writer) error, error) { return s.Pages.ReadPages(ctx, conn.Peer(), c) })
	case frame.Files:
		return s.respondWithBody(ctx, conn, response{}, func() (func(io.Writer) error, error) { return s.Arrivals.Files(ctx, conn.Peer(), c.Move) })
	case frame.Arrived:
		describe := func(w io.Writer) error { return s.Standbys.Describe(ctx, conn.Peer(), c.Standby, w) }
		return s.respondWithBody(ctx, conn, response{}, func() (func(io.Writer) error, error) { return describe, nil })
	case frame.Held:
		return s.sendHeld(ctx, conn, c.Move)
	case frame.Layer, frame.Upper, frame.Pages, frame.Standby:
		return s.receive(ctx, conn, msg.Type, c)
	}
	var a response
	if err := s.dispatch(ctx, conn, msg.Type, c, &a); err != nil {
		s.Log.Warn("a call of a move failed", "peer", conn.Peer(), "move", c.Move, "err", err)
		a = failure(ctx, err)
	}
	err = wire.WriteMessage(conn, frame.Response, a)
	if msg.Type == frame.Prepare && a.Error == "" && s.Prepared != nil {
		s.Prepared(ctx)
	}
	return err
}

// sendLayer sends a layer to a node that lacks it. What breaks in the middle of it breaks the stream.
func (s Server) sendLayer(ctx context.Context, conn *transport.Conn, layer state.Digest) error {
	if !s.Layers.Has(layer) {
		return wire.WriteMessage(conn, frame.Response, response{Error: fmt.Sprintf("there is no layer %.80s", string(layer))})
	}
	if err := wire.WriteMessage(conn, frame.Response, response{}); err != nil {
		return err
	}
	err := frame.WriteBody(conn, func(w io.Writer) error { return s.Layers.Export(ctx, layer, w) })
	if err != nil {
		conn.Reset(transport.FirstUserCode)
	}
	return err
}

// respondWithBody answers, and then sends what find finds. What breaks in the middle of it breaks the stream.
func (s Server) respondWithBody(ctx context.Context, conn *transport.Conn, found response, find func() (write func(io.Writer) error, err error)) error {
	write, err := find()
	if err != nil {
		return wire.WriteMessage(conn, frame.Response, failure(ctx, err))
	}
	if err := wire.WriteMessage(conn, frame.Response, found); err != nil {
		return err
	}
	if err := frame.WriteBody(conn, write); err != nil {
		conn.Reset(transport.FirstUserCode)
		return err
	}
	return nil
}

func (s Server) dispatch(ctx context.Context, conn *transport.Conn, t wire.Type, c Request, a *response) error {
	peer := conn.Peer()
	switch t {
	case frame.Preflight:
		if c.Plan == nil || c.Facts == nil {
			return errors.New("a preflight without plan or facts")
		}
		offer, err := s.Arrivals.Preflight(ctx, peer, *c.Plan, *c.Facts)
		a.Offer = &offer
		return err
	case frame.Prepare:
		if c.Plan == nil {
			return errors.New("a call without a plan")
		}
		return s.Arrivals.Prepare(ctx, peer, *c.Plan)
	case frame.Images:
		return s.images(ctx, conn, c.Move)
	case frame.Ready:
		return s.Arrivals.Ready(ctx, peer, c.Move)
	case frame.TakeOver:
		if c.Manifest == nil {
			return errors.New("a take-over without a manifest")
		}
		return s.takeOver(conn, c)
	}
	return fmt.Errorf("a call of type %d is not known here", t)
}

// images receives the images of one stream.
func (s Server) images(ctx context.Context, conn *transport.Conn, move string) error {
	for {
		more, err := s.image(ctx, conn, move)
		if err != nil {
			s.Arrivals.Lost(conn.Peer(), move, err)
		}
		if err != nil || !more {
			return err
		}
	}
}

// image receives an image, or the end of the stream.
func (s Server) image(ctx context.Context, conn *transport.Conn, move string) (more bool, err error) {
	t, payload, err := wire.ReadFrame(conn, frame.MaxData)
	if err != nil {
		return false, err
	}
	if t == frame.End {
		return false, nil
	}
	if t != frame.Image {
		return false, fmt.Errorf("frame of type %d where an image should begin", t)
	}
	var i image
	if err := (wire.Message{Type: t, Body: payload}).Decode(&i); err != nil {
		return false, err
	}
	return true, s.Arrivals.Image(ctx, conn.Peer(), move, i.Name, newBody(conn))
}

// takeOver tells the source of each milestone. A source that can't be reached must not hold up its pod.
func (s Server) takeOver(conn *transport.Conn, c Request) error {
	news := make(chan migrate.Milestone, 8) // more than there are
	var telling sync.WaitGroup
	telling.Go(func() {
		for m := range news {
			if err := wire.WriteMessage(conn, frame.Milestone, m); err != nil {
				s.Log.Debug("telling a source how its move goes on", "peer", conn.Peer(), "err", err)
			}
		}
	})
	defer telling.Wait()
	defer close(news)
	return s.Arrivals.TakeOver(conn.Peer(), c.Move, *c.Manifest, func(m migrate.Milestone) { news <- m })
}
