package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/drover-mesh/drover/transport"
	"github.com/drover-mesh/drover/transport/lasting"
	"github.com/drover-mesh/drover/transport/wire"
)

// longestWait bounds for how long a peer may have a stream wait for it.
const longestWait = time.Hour

// incoming are the streams that come to this node and outlast their connections, by their senders and the names that those gave them.
type incoming struct {
	mu      sync.Mutex
	streams map[string]*lasting.Receiver
}

func newIncoming() *incoming { return &incoming{streams: map[string]*lasting.Receiver{}} }

// find returns a stream, and whether it has just begun.
func (i *incoming) find(name string, wait time.Duration) (r *lasting.Receiver, begun bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if r, ok := i.streams[name]; ok {
		return r, false
	}
	r = lasting.NewReceiver(lost, wait)
	i.streams[name] = r
	return r, true
}

func (i *incoming) forget(name string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	delete(i.streams, name)
}

// receive has a call that has a body go on over a connection. The first one begins it, and is answered when the call is, over whichever
// connection it has then.
func (s moveServer) receive(ctx context.Context, conn *transport.Conn, t wire.Type, c call) error {
	name, wait := conn.Peer()+"/"+c.Stream, min(c.Waits, longestWait)
	r, begun := s.incoming.find(name, wait)
	var taking sync.WaitGroup
	defer taking.Wait()
	if begun {
		taking.Go(func() {
			defer context.AfterFunc(ctx, func() { _ = r.Close() })()
			r.Answer(s.take(ctx, conn.Peer(), t, c, r))
			time.AfterFunc(wait, func() { s.incoming.forget(name) }) // until then the sender may have missed the answer
		})
	}
	defer conn.Close()
	return r.Carry(conn)
}

// take takes the body of a call, and returns the answer.
func (s moveServer) take(ctx context.Context, peer string, t wire.Type, c call, r *lasting.Receiver) []byte {
	var a answer
	if err := s.takeBody(ctx, peer, t, c, r); err != nil {
		s.log.Warn("a call of a move failed", "peer", peer, "move", c.Move, "err", err)
		a = failure(ctx, err)
	}
	text, err := json.Marshal(a)
	if err != nil { // it is a struct of strings
		s.log.Error("answering a call of a move", "peer", peer, "move", c.Move, "err", err)
	}
	return text
}

func (s moveServer) takeBody(ctx context.Context, peer string, t wire.Type, c call, r *lasting.Receiver) error {
	b := &body{r: r, close: func() { _ = r.Close() }}
	switch t {
	case frameLayer:
		return s.arrivals.Layer(ctx, peer, c.Move, c.Digest, b)
	case frameUpper:
		return s.arrivals.Upper(ctx, peer, c.Move, c.After, b)
	case framePages:
		return s.arrivals.Pages(ctx, peer, c.Move, r)
	case frameStandby:
		return s.standbys.Receive(ctx, peer, b)
	}
	return fmt.Errorf("a call of type %d has no body", t)
}
