package api

import (
	"context"

	"connectrpc.com/connect"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// SignalNode raises or ends an alarm of a node, and returns the node's alarms.
func (c *Client) SignalNode(ctx context.Context, req *droverv1.SignalNodeRequest) ([]*droverv1.Alarm, error) {
	resp, err := c.alarms.SignalNode(ctx, req)
	return resp.GetAlarms(), c.wrapAlarms("signalling node "+req.GetNode(), err)
}

// ListAlarms returns the alarms of all nodes.
func (c *Client) ListAlarms(ctx context.Context) ([]*droverv1.Alarm, error) {
	resp, err := c.alarms.ListAlarms(ctx, &droverv1.ListAlarmsRequest{})
	return resp.GetAlarms(), c.wrapAlarms("listing alarms", err)
}

func (c *Client) wrapAlarms(what string, err error) error {
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		return Errorf(FailedPrecondition, what, "%s is too old", c.target.name).WithCure("upgrade drover on every node, then run: drover mesh upgrade")
	}
	return c.wrap(err)
}
