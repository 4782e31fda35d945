package api

import (
	"context"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// The values of [Status.Trust].
const (
	TrustOpen   = "open"   // root on any node administers the mesh
	TrustStrict = "strict" // plain nodes may do only what their pods need
)

// SetTrust sets the mesh to [TrustStrict] or [TrustOpen].
func (c *Client) SetTrust(ctx context.Context, trust string) error {
	_, err := c.trust.SetTrust(ctx, &droverv1.SetTrustRequest{Trust: trust})
	return c.wrap(err)
}
