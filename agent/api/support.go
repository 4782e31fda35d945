package api

import (
	"context"

	"connectrpc.com/connect"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// SupportCollector collects the files of a support bundle. [NewHandler] serves it if the [Backend] implements it. A Backend is
// asked only about its own node.
type SupportCollector interface {
	// CollectSupport calls send for each file, one at a time.
	CollectSupport(ctx context.Context, req *droverv1.CollectRequest, send func(*droverv1.SupportFile) error) error
}

var _ SupportCollector = (*Client)(nil)

// CollectSupport implements [SupportCollector].
func (c *Client) CollectSupport(ctx context.Context, req *droverv1.CollectRequest, send func(*droverv1.SupportFile) error) error {
	const task = "collect a support bundle"
	stream, err := c.support.Collect(ctx, req)
	if err != nil {
		return c.wrapNew(err, task)
	}
	defer func() { _ = stream.Close() }() // its error would only repeat the first
	for stream.Receive() {
		if err := send(stream.Msg()); err != nil {
			return err
		}
	}
	return c.wrapNew(stream.Err(), task)
}

type supportHandler struct {
	*handler
	collector SupportCollector
}

func (h supportHandler) Collect(ctx context.Context, req *droverv1.CollectRequest, stream *connect.ServerStream[droverv1.SupportFile]) error {
	node := req.GetNode()
	if node == "" || node == h.config.Node {
		return h.collector.CollectSupport(ctx, req, stream.Send)
	}
	if _, err := h.atNode(ctx, node); err != nil {
		return err
	}
	return h.peer(node).CollectSupport(ctx, req, stream.Send)
}
