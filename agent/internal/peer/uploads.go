package peer

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/internal/frame"
	"github.com/drover-mesh/drover/transport"
	"github.com/drover-mesh/drover/transport/lasting"
	"github.com/drover-mesh/drover/transport/wire"
)

// longestWait bounds for how long a peer may have a stream wait for it.
const longestWait = time.Hour

// Uploads are the streams that come to this node and outlast their connections, by their senders and the names that those gave them.
type Uploads struct {
	mu      sync.Mutex
	streams map[string]*lasting.Receiver
}

func NewUploads() *Uploads { return &Uploads{streams: map[string]*lasting.Receiver{}} }

// find returns a stream, and whether it has just begun.
func (i *Uploads) find(name string, wait time.Duration) (r *lasting.Receiver, begun bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if r, ok := i.streams[name]; ok {
		return r, false
	}
	r = lasting.NewReceiver(Disconnected, wait)
	i.streams[name] = r
	return r, true
}

func (i *Uploads) forget(name string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	delete(i.streams, name)
}

// receive has a call that has a body go on over a connection. The first one begins it, and is answered when the call is, over whichever
// connection it has then.
func (s Server) receive(ctx context.Context, conn *transport.Conn, t wire.Type, c Request) error {
	name, wait := conn.Peer()+"/"+c.Stream, min(c.Waits, longestWait)
	r, begun := s.Uploads.find(name, wait)
	var taking sync.WaitGroup
	defer taking.Wait()
	if begun {
		taking.Go(func() {
			defer context.AfterFunc(ctx, func() { _ = r.Close() })()
			r.Answer(s.take(ctx, conn.Peer(), t, c, r))
			time.AfterFunc(wait, func() { s.Uploads.forget(name) }) // until then the sender may have missed the answer
		})
	}
	defer conn.Close()
	return r.Carry(conn)
}

// take takes the body of a call, and returns the answer.
func (s Server) take(ctx context.Context, peer string, t wire.Type, c Request, r *lasting.Receiver) []byte {
	var a response
	if err := s.takeBody(ctx, peer, t, c, r); err != nil {
		s.Log.Warn("a call of a move failed", "peer", peer, "move", c.Move, "err", err)
		a = failure(ctx, err)
	}
	text, err := json.Marshal(a)
	if err != nil { // it is a struct of strings
		s.Log.Error("answering a call of a move", "peer", peer, "move", c.Move, "err", err)
	}
	return text
}

func (s Server) takeBody(ctx context.Context, peer string, t wire.Type, c Request, r *lasting.Receiver) error {
	b := frame.NewBody(r, func() { _ = r.Close() })
	switch t {
	case frame.Layer:
		return s.Arrivals.Layer(ctx, peer, c.Move, c.Digest, b)
	case frame.Upper:
		return s.Arrivals.Upper(ctx, peer, c.Move, c.After, b)
	case frame.Pages:
		return s.Arrivals.Pages(ctx, peer, c.Move, r)
	case frame.Standby:
		return s.Standbys.Receive(ctx, peer, b)
	}
	return fmt.Errorf("a call of type %d has no body", t)
}
