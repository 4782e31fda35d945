package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"

	"github.com/drover-mesh/drover/agent/internal/mesh/frame"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
	"github.com/drover-mesh/drover/transport/wire"
)

// Server handles the requests of other agents: incoming moves, standbys, and fetches of layers and pages.
type Server struct {
	Arrivals *migrate.Arrivals
	Layers   layerSource
	Pages    pageServer
	Packets  packetBuffer
	Standbys standbyReceiver
	Cold     coldReceiver
	Uploads  *Uploads
	Secrets  secretServer
	Tokens   TokenIssuer                          // nil on a plain host
	Prepared func(context.Context)                // optional; called after a successful response to a prepare request
	Freezing func()                               // optional; called shortly before an incoming move needs a commit
	Admit    func(peer string, t wire.Type) error // optional; an error refuses the request
	Log      *slog.Logger
}

// layerSource provides image layers to other nodes.
type layerSource interface {
	Has(layer state.Digest) bool
	Export(ctx context.Context, layer state.Digest, w io.Writer) error
}

// standbyReceiver stores standbys of pods that run on other nodes.
type standbyReceiver interface {
	Receive(ctx context.Context, from string, r io.ReadCloser) error
	// Describe writes which parts of a standby have arrived. It aborts a transfer of that standby that is still running.
	Describe(ctx context.Context, from, standby string, w io.Writer) error
}

// coldReceiver stores the files of stopped pods and of volumes that move here.
type coldReceiver interface {
	Receive(ctx context.Context, from, move string, r io.ReadCloser) error
}

// pageServer serves the memory of pods that have already resumed on another node.
type pageServer interface {
	// ReadPages returns a function that writes the requested pages of a move's frozen copy. It returns ErrCopyGone if the copy,
	// or a part of it, no longer exists.
	ReadPages(ctx context.Context, peer string, req Request) (write func(io.Writer) error, err error)
}

// packetBuffer holds the packets of incoming pods.
type packetBuffer interface {
	// HandBack returns the packets buffered for an aborted move to its source. An error means that some were lost.
	HandBack(ctx context.Context, peer, move string) (route.Packets, error)
}

// Serve handles the streams of a listener until ctx ends, and then waits for the handlers.
func (s Server) Serve(ctx context.Context, ln net.Listener) error {
	return ServeStreams(ctx, ln, func(c *transport.Conn) {
		if err := s.handle(ctx, c); err != nil {
			s.Log.Debug("could not respond to a peer request", "peer", c.Peer(), "err", err)
		}
	})
}

// handle serves one request. It returns only stream errors; other errors go into the response.
func (s Server) handle(ctx context.Context, conn *transport.Conn) error {
	msg, err := wire.ReadMessage(conn, frame.MaxMessage)
	if err != nil {
		return err
	}
	if s.Admit != nil {
		if err := s.Admit(conn.Peer(), msg.Type); err != nil {
			return wire.WriteMessage(conn, frame.Response, failure(ctx, err))
		}
	}
	var req Request
	if err := msg.Decode(&req); err != nil {
		return err
	}
	switch msg.Type {
	case frame.Fetch:
		return s.sendLayer(ctx, conn, req.Digest)
	case frame.Get:
		return s.respondWithBody(ctx, conn, response{Packed: req.Packed}, func() (func(io.Writer) error, error) { return s.Pages.ReadPages(ctx, conn.Peer(), req) })
	case frame.Files:
		return s.respondWithBody(ctx, conn, response{}, func() (func(io.Writer) error, error) { return s.Arrivals.Files(ctx, conn.Peer(), req.Move) })
	case frame.Arrived:
		describe := func(w io.Writer) error { return s.Standbys.Describe(ctx, conn.Peer(), req.Standby, w) }
		return s.respondWithBody(ctx, conn, response{}, func() (func(io.Writer) error, error) { return describe, nil })
	case frame.Held:
		return s.sendHeld(ctx, conn, req.Move)
	case frame.Layer, frame.Upper, frame.Pages, frame.Standby, frame.Cold:
		return s.receive(ctx, conn, msg.Type, req)
	}
	var resp response
	if err := s.dispatch(ctx, conn, msg.Type, req, &resp); err != nil {
		move := req.Move
		if req.Plan != nil {
			move = req.Plan.ID
		}
		s.Log.Warn("peer request failed", "peer", conn.Peer(), "move", move, "err", err)
		resp = failure(ctx, err)
	}
	err = wire.WriteMessage(conn, frame.Response, resp)
	if msg.Type == frame.Prepare && resp.Error == "" && s.Prepared != nil {
		s.Prepared(ctx)
	}
	return err
}

// sendLayer sends a layer to a node that lacks it. A failure partway through resets the stream.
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

// respondWithBody sends the response found and then the body that find provides. A failure within the body resets the stream.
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

func (s Server) dispatch(ctx context.Context, conn *transport.Conn, t wire.Type, req Request, resp *response) error {
	peer := conn.Peer()
	switch t {
	case frame.Preflight:
		if req.Plan == nil || req.Facts == nil {
			return errors.New("the preflight request has no plan or no facts")
		}
		offer, err := s.Arrivals.Preflight(ctx, peer, *req.Plan, *req.Facts)
		resp.Offer = &offer
		return err
	case frame.Prepare:
		if req.Plan == nil {
			return errors.New("the prepare request has no plan")
		}
		return s.Arrivals.Prepare(ctx, peer, *req.Plan)
	case frame.Images:
		return s.images(ctx, conn, req.Move)
	case frame.Ready:
		if s.Freezing != nil {
			s.Freezing()
		}
		return s.Arrivals.Ready(ctx, peer, req.Move)
	case frame.Replace:
		return s.Arrivals.Replace(ctx, peer, req.Move)
	case frame.AwaitEnd:
		return s.Arrivals.AwaitEnd(ctx, peer, req.Move)
	case frame.Token:
		if s.Tokens == nil {
			return errors.New("this is not a Kubernetes node")
		}
		token, err := s.Tokens.Issue(ctx, peer, req.Pod)
		resp.Token = token
		return err
	case frame.Secret:
		secret, err := s.Secrets.Serve(ctx, peer, req.Secret)
		resp.Secret = secret
		return err
	case frame.TakeOver:
		if req.Manifest == nil {
			return errors.New("the take-over request has no manifest")
		}
		return s.takeOver(conn, req)
	}
	return fmt.Errorf("request type %d is not known to this agent", t)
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
		return false, fmt.Errorf("expected an image, got a frame of type %d", t)
	}
	var i image
	if err := (wire.Message{Type: t, Body: payload}).Decode(&i); err != nil {
		return false, err
	}
	return true, s.Arrivals.Image(ctx, conn.Peer(), move, i.Name, newBody(conn))
}

// takeOver restores the pod and reports each milestone to the source. It sends them in the background, so that an unreachable
// source does not delay the pod.
func (s Server) takeOver(conn *transport.Conn, req Request) error {
	reached := make(chan migrate.Milestone, 8) // large enough for all milestones
	var sender sync.WaitGroup
	sender.Go(func() {
		for m := range reached {
			if err := wire.WriteMessage(conn, frame.Milestone, m); err != nil {
				s.Log.Debug("could not report a milestone to the source", "peer", conn.Peer(), "move", req.Move, "err", err)
			}
		}
	})
	defer sender.Wait()
	defer close(reached)
	return s.Arrivals.TakeOver(conn.Peer(), req.Move, *req.Manifest, func(m migrate.Milestone) { reached <- m })
}
