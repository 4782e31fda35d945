package api

import (
	"context"

	"connectrpc.com/connect"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// Upgrader raises the mesh's feature level. [NewHandler] serves it if the [Backend] implements it.
type Upgrader interface {
	// UpgradeMesh raises the mesh to the highest level that any node supports. If a node is behind, the error is a
	// FailedPrecondition that names it. If the mesh is at that level already, nothing changes.
	UpgradeMesh(ctx context.Context) (MeshUpgrade, error)
}

// MeshUpgrade is the mesh's feature level before and after an upgrade. They are equal if there was nothing to do.
type MeshUpgrade struct {
	PreviousFeatureLevel uint32 `json:"previous_feature_level"`
	FeatureLevel         uint32 `json:"feature_level"`
}

var _ Upgrader = (*Client)(nil)

// UpgradeMesh implements [Upgrader].
func (c *Client) UpgradeMesh(ctx context.Context) (MeshUpgrade, error) {
	resp, err := c.upgrades.UpgradeMesh(ctx, &droverv1.UpgradeMeshRequest{})
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		return MeshUpgrade{}, Errorf(FailedPrecondition, "upgrading the mesh", "%s is too old: it has feature level 0", c.target.name).
			WithCure("upgrade drover on every node and restart its agent, then try again")
	}
	return MeshUpgrade{PreviousFeatureLevel: resp.GetPreviousFeatureLevel(), FeatureLevel: resp.GetFeatureLevel()}, c.wrap(err)
}

type upgradesHandler struct{ backend Upgrader }

func (h upgradesHandler) UpgradeMesh(ctx context.Context, _ *droverv1.UpgradeMeshRequest) (*droverv1.UpgradeMeshResponse, error) {
	u, err := h.backend.UpgradeMesh(ctx)
	if err != nil {
		return nil, err
	}
	return &droverv1.UpgradeMeshResponse{PreviousFeatureLevel: u.PreviousFeatureLevel, FeatureLevel: u.FeatureLevel}, nil
}
