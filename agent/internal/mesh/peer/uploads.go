package peer

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/internal/mesh/frame"
	"github.com/drover-mesh/drover/transport"
	"github.com/drover-mesh/drover/transport/lasting"
	"github.com/drover-mesh/drover/transport/wire"
)

// maxResumeWindow limits how long a peer can make an interrupted stream wait for it.
const maxResumeWindow = time.Hour

// Uploads tracks the incoming resumable streams, by sender and stream ID.
type Uploads struct {
	mu      sync.Mutex
	streams map[string]*lasting.Receiver
}

// NewUploads returns an empty set of streams.
func NewUploads() *Uploads { return &Uploads{streams: map[string]*lasting.Receiver{}} }

// find returns the stream with that name, and creates it if it is new.
func (u *Uploads) find(name string, wait time.Duration) (r *lasting.Receiver, isNew bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if r, ok := u.streams[name]; ok {
		return r, false
	}
	r = lasting.NewReceiver(Disconnected, wait)
	u.streams[name] = r
	return r, true
}

func (u *Uploads) forget(name string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.streams, name)
}

// receive attaches a connection to a resumable request. The first connection starts the handler. The response goes out on
// whichever connection the stream has when the handler returns.
func (s Server) receive(ctx context.Context, conn *transport.Conn, t wire.Type, req Request) error {
	name, wait := conn.Peer()+"/"+req.Stream, min(req.Waits, maxResumeWindow)
	r, isNew := s.Uploads.find(name, wait)
	var handler sync.WaitGroup
	defer handler.Wait()
	if isNew {
		handler.Go(func() {
			defer context.AfterFunc(ctx, func() { _ = r.Close() })()
			r.Answer(s.consume(ctx, conn.Peer(), t, req, r))
			time.AfterFunc(wait, func() { s.Uploads.forget(name) }) // a sender that missed the response may reconnect until then
		})
	}
	defer conn.Close()
	return r.Carry(conn)
}

// consume handles the body of a request and returns the encoded response.
func (s Server) consume(ctx context.Context, peer string, t wire.Type, req Request, r *lasting.Receiver) []byte {
	var resp response
	if err := s.dispatchBody(ctx, peer, t, req, r); err != nil {
		s.Log.Warn("peer request failed", "peer", peer, "move", req.Move, "err", err)
		resp = failure(ctx, err)
	}
	text, err := json.Marshal(resp)
	if err != nil { // not expected for this struct
		s.Log.Error("could not encode a response", "peer", peer, "move", req.Move, "err", err)
	}
	return text
}

func (s Server) dispatchBody(ctx context.Context, peer string, t wire.Type, req Request, r *lasting.Receiver) error {
	b := frame.NewBody(r, func() { _ = r.Close() })
	switch t {
	case frame.Layer:
		return s.Arrivals.Layer(ctx, peer, req.Move, req.Digest, b)
	case frame.Upper:
		return s.Arrivals.Upper(ctx, peer, req.Move, req.After, b)
	case frame.Pages:
		return s.Arrivals.Pages(ctx, peer, req.Move, r)
	case frame.Cold:
		return s.Cold.Receive(ctx, peer, req.Move, b)
	case frame.Standby:
		return s.Standbys.Receive(ctx, peer, b)
	}
	return fmt.Errorf("a request of type %d has no body", t)
}
