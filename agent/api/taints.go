package api

import (
	"context"

	"connectrpc.com/connect"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// TaintNode changes the taints of a node.
func (c *Client) TaintNode(ctx context.Context, req *droverv1.TaintNodeRequest) (*droverv1.TaintNodeResponse, error) {
	resp, err := c.taints.TaintNode(ctx, req)
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		return nil, Errorf(FailedPrecondition, "tainting node "+req.GetName(), "%s is too old", c.target.name).
			WithCure("upgrade drover on every node, then run: drover mesh upgrade")
	}
	return resp, c.wrap(err)
}
