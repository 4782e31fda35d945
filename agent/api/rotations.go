package api

import (
	"context"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// StartRotation asks the servers to replace a key, and returns the unfinished rotations.
func (c *Client) StartRotation(ctx context.Context, key string) ([]*droverv1.Rotation, error) {
	resp, err := c.rotations.StartRotation(ctx, &droverv1.StartRotationRequest{Key: key})
	return resp.GetRotations(), c.wrap(err)
}

// GetRotations returns the unfinished rotations.
func (c *Client) GetRotations(ctx context.Context) ([]*droverv1.Rotation, error) {
	resp, err := c.rotations.GetRotations(ctx, &droverv1.GetRotationsRequest{})
	return resp.GetRotations(), c.wrap(err)
}
