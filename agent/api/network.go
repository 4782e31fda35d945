package api

import (
	"context"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
)

// Networks holds the mesh's network settings. [NewHandler] serves it if the [Backend] implements it.
type Networks = droverv1connect.NetworksHandler

// GetNetwork returns the mesh's network settings.
func (c *Client) GetNetwork(ctx context.Context) (*droverv1.NetworkSettings, error) {
	resp, err := c.networks.GetNetwork(ctx, &droverv1.GetNetworkRequest{})
	return resp, c.wrap(err)
}

// UpdateNetwork changes the fields that are set, and returns all settings.
func (c *Client) UpdateNetwork(ctx context.Context, change *droverv1.NetworkSettings) (*droverv1.NetworkSettings, error) {
	resp, err := c.networks.UpdateNetwork(ctx, change)
	return resp, c.wrap(err)
}
