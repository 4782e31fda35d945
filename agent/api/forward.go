package api

import (
	"context"
	"net"
	"net/http"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/drover-mesh/drover/internal/task"
)

// forwardedHeader names the node that forwarded a request, so that none goes round in circles.
const forwardedHeader = "Drover-Forwarded-By"

func forwardedBy(ctx context.Context) string {
	if info, ok := connect.CallInfoForHandlerContext(ctx); ok {
		return info.RequestHeader().Get(forwardedHeader)
	}
	return ""
}

// OnBehalfHeader names the sender of a request that a node has forwarded. It is for the audit log, and grants nothing.
const OnBehalfHeader = "Drover-On-Behalf-Of"

type onBehalfKey struct{}

// OnBehalfOf makes a [NewPeerClient] send [OnBehalfHeader] with the requests of ctx.
func OnBehalfOf(ctx context.Context, who string) context.Context {
	return context.WithValue(ctx, onBehalfKey{}, who)
}

// forwarding is a client interceptor that marks requests as forwarded by the node of this name.
type forwarding string

func (f forwarding) mark(ctx context.Context, header http.Header) {
	header.Set(forwardedHeader, string(f))
	if who, ok := ctx.Value(onBehalfKey{}).(string); ok {
		header.Set(OnBehalfHeader, who)
	}
}

func (f forwarding) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		f.mark(ctx, req.Header())
		return next(ctx, req)
	}
}

func (f forwarding) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return func(ctx context.Context, spec connect.Spec) connect.StreamingClientConn {
		conn := next(ctx, spec)
		f.mark(ctx, conn.RequestHeader())
		return conn
	}
}

// WrapStreamingHandler returns next: it is no handler's interceptor.
func (f forwarding) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return next
}

// PeerClient returns an HTTP client that reaches the API of other nodes as http://NODE, over connections that dial makes
// and authenticates. It speaks HTTP/2 without TLS of its own and keeps one connection a node; CloseIdleConnections
// gives them back.
func PeerClient(dial func(ctx context.Context, node string) (net.Conn, error)) *http.Client {
	return &http.Client{Transport: &http.Transport{
		Protocols: cleartextHTTP2(),
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
			node, _, err := net.SplitHostPort(addr)
			if err != nil {
				return nil, err
			}
			return dial(ctx, node)
		},
		IdleConnTimeout: time.Minute,
	}}
}

// NewPeerClient returns a client of the agent of another node, for the agent self. What it asks goes no further than that
// node. peers is as PeerClient returns it.
func NewPeerClient(peers *http.Client, self, node string) *Client {
	return newClient(peers, "http://"+node, peerTarget(node), connect.WithInterceptors(forwarding(self)))
}

// cleartextHTTP2 is HTTP/2 by prior knowledge, which streams in both directions over any connection.
func cleartextHTTP2() *http.Protocols {
	p := new(http.Protocols)
	p.SetUnencryptedHTTP2(true)
	return p
}

// ofPeers asks the other nodes for what they have, and names those that did not answer. It does not wait for one that is down.
func ofPeers[T any](ctx context.Context, h *handler, ask func(ctx context.Context, peer *Client) ([]T, error)) (all []T, silent []string, err error) {
	if h.config.Peers == nil {
		return nil, nil, nil
	}
	nodes, err := h.backend.ListNodes(ctx)
	if err != nil {
		return nil, nil, err
	}
	var alive []string
	for _, n := range nodes {
		switch {
		case n.Name == h.config.Node:
		case n.State == NodeAlive:
			alive = append(alive, n.Name)
		default:
			silent = append(silent, n.Name)
		}
	}
	answers := task.AskAll(ctx, alive, task.Bounds{Timeout: peerPatience}, func(ctx context.Context, node string) ([]T, error) {
		return ask(ctx, h.peer(node))
	})
	return slices.Concat(answers.Values()...), append(silent, answers.Silent()...), nil
}

func namesOf(nodes []Node) (names []string) {
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	return names
}
