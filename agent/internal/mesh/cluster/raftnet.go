package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/progress"
	"github.com/drover-mesh/drover/state/quorum"
	"github.com/drover-mesh/drover/transport"
)

// RaftStreams carries the quorum's connections over the mesh's transport, addressed by node name.
type RaftStreams struct{ Transport *transport.Transport }

// Dial opens a stream to a node.
func (s RaftStreams) Dial(ctx context.Context, node string, k quorum.Kind) (net.Conn, error) {
	return s.Transport.Dial(ctx, node, StreamKind(k))
}

// DialLarge opens a stream for much data.
func (s RaftStreams) DialLarge(ctx context.Context, node string, k quorum.Kind) (net.Conn, error) {
	return s.Transport.DialLarge(ctx, node, StreamKind(k))
}

// Listen returns the listener for one kind of stream.
func (s RaftStreams) Listen(k quorum.Kind) net.Listener { return s.Transport.Listener(StreamKind(k)) }

// StreamKind returns the transport's name for a kind of the quorum's streams.
func StreamKind(k quorum.Kind) transport.Kind {
	if k == quorum.Follow {
		return transport.Follow
	}
	return transport.Raft
}

const (
	// ForwardPath is the HTTP path at which a node accepts forwarded quorum requests.
	ForwardPath = "/quorum"
	// maxForward limits their size. A command holds at most one manifest of 1 MiB.
	maxForward = 4 << 20
)

// Forwarder forwards quorum requests to other nodes.
type Forwarder struct{ Peers *http.Client }

// NewForwarder returns a forwarder with streams of its own. dial is a method of the transport.
func NewForwarder(dial func(context.Context, string, transport.Kind) (*transport.Conn, error)) Forwarder {
	return Forwarder{api.PeerClient(func(ctx context.Context, node string) (net.Conn, error) { return dial(ctx, node, transport.API) })}
}

// Forward sends a request to a node and returns its response.
func (f Forwarder) Forward(ctx context.Context, node string, data []byte) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+node+ForwardPath, bytes.NewReader(data))
	if err != nil {
		return nil, errors.Join(quorum.ErrNotProposed, err)
	}
	req.Body = io.NopCloser(progress.Reader(ctx, req.Body))
	resp, err := f.Peers.Do(progress.Follow(req))
	if errors.Is(err, transport.ErrUnreachable) {
		return nil, errors.Join(quorum.ErrNotProposed, err)
	}
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(progress.Reader(ctx, resp.Body), maxForward))
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", resp.Status, bytes.TrimSpace(body))
	}
	return body, nil
}

// ServeForwards handles the requests that a [Forwarder] sends.
func ServeForwards(q *quorum.Quorum) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var data []byte
		var err error
		progress.Serve(w, r, func(ctx context.Context) {
			if data, err = io.ReadAll(progress.Reader(ctx, io.LimitReader(r.Body, maxForward))); err == nil {
				data, err = q.HandleForwardFrom(ctx, api.PeerOf(ctx), data) // it refuses a request of that size
			}
		})
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		_, _ = w.Write(data) // if this fails, the sender retries
	}
}
