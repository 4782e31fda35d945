package api

import (
	"context"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// The outcomes of a step of rebalancing.
const (
	RebalancePlanned = "planned"
	RebalanceDone    = "done"
	RebalanceFailed  = "failed"
)

// PlanRebalance returns moves that would improve the placement.
func (c *Client) PlanRebalance(ctx context.Context, req *droverv1.RebalanceRequest) (*droverv1.RebalanceReport, error) {
	plan, err := c.rebalancing.PlanRebalance(ctx, req)
	return plan, c.wrapNew(err, "rebalance")
}

// ApplyRebalance makes a plan and carries it out. The last progress is the report.
func (c *Client) ApplyRebalance(ctx context.Context, req *droverv1.RebalanceRequest, progress func(*droverv1.RebalanceProgress)) error {
	stream, err := c.rebalancing.ApplyRebalance(ctx, req)
	if err != nil {
		return c.wrap(err)
	}
	defer func() { _ = stream.Close() }() // its error would only repeat the first
	for stream.Receive() {
		progress(stream.Msg())
	}
	return c.wrapNew(stream.Err(), "rebalance")
}

// CancelRebalance ends the running rebalance. The error is NotFound if there is none.
func (c *Client) CancelRebalance(ctx context.Context) error {
	_, err := c.rebalancing.CancelRebalance(ctx, &droverv1.CancelRebalanceRequest{})
	return c.wrapNew(err, "rebalance")
}
