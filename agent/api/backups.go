package api

import (
	"context"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// maxLastState is the largest snapshot in bytes, with room for the rest of its message.
const maxLastState = 257 << 20

// GetLastState returns the newest committed state that the node has seen.
func (c *Client) GetLastState(ctx context.Context) (*droverv1.LastState, error) {
	resp, err := c.backups.GetLastState(ctx, &droverv1.GetLastStateRequest{})
	return resp, c.wrap(err)
}
