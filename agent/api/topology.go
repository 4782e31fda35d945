package api

import (
	"context"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// GetTopology returns the links between nodes, the traffic of pods, and what the pods use.
func (c *Client) GetTopology(ctx context.Context, req *droverv1.GetTopologyRequest) (*droverv1.GetTopologyResponse, error) {
	resp, err := c.topology.GetTopology(ctx, req)
	return resp, c.wrapNew(err, "measure the network")
}

// GetNodeMeasurements returns what the asked node has measured itself.
func (c *Client) GetNodeMeasurements(ctx context.Context) (*droverv1.NodeMeasurements, error) {
	resp, err := c.topology.GetNodeMeasurements(ctx, &droverv1.GetNodeMeasurementsRequest{})
	return resp, c.wrapNew(err, "measure the network")
}
