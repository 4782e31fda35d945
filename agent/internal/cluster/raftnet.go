package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"

	"github.com/drover-mesh/drover/state/quorum"
	"github.com/drover-mesh/drover/transport"
)

// RaftStreams lets the quorum talk over the mesh's transport, by the names of nodes.
type RaftStreams struct{ Transport *transport.Transport }

func (s RaftStreams) Dial(ctx context.Context, node string, k quorum.Kind) (net.Conn, error) {
	return s.Transport.Dial(ctx, node, s.kind(k))
}

func (s RaftStreams) Listen(k quorum.Kind) net.Listener { return s.Transport.Listener(s.kind(k)) }

func (RaftStreams) kind(k quorum.Kind) transport.Kind {
	if k == quorum.Follow {
		return transport.Follow
	}
	return transport.Raft
}

const (
	// ForwardPath is where a node takes what another hands on for the quorum.
	ForwardPath = "/quorum"
	// maxForward bounds it: a command holds at most a manifest, of 1 MiB.
	maxForward = 4 << 20
)

// Forwarder hands requests of the quorum to other nodes.
type Forwarder struct{ Peers *http.Client }

func (f Forwarder) Forward(ctx context.Context, node string, data []byte) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+node+ForwardPath, bytes.NewReader(data))
	if err != nil {
		return nil, errors.Join(quorum.ErrNotProposed, err)
	}
	resp, err := f.Peers.Do(req)
	if errors.Is(err, transport.ErrUnreachable) {
		return nil, errors.Join(quorum.ErrNotProposed, err)
	}
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(io.LimitReader(resp.Body, maxForward))
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", resp.Status, bytes.TrimSpace(answer))
	}
	return answer, nil
}

// ServeForwards answers what forward sends.
func ServeForwards(q *quorum.Quorum) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		data, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxForward))
		if err == nil {
			data, err = q.HandleForward(r.Context(), data)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		_, _ = w.Write(data) // who asked has gone: it will ask again
	}
}
