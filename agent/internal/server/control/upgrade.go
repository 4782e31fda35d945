package control

import (
	"context"
	"time"

	"github.com/drover-mesh/drover/agent/api"
)

var _ api.Upgrader = Backend{}

// upgradeTimeout allows for an election and a few round trips.
const upgradeTimeout = 15 * time.Second

// UpgradeMesh implements [api.Upgrader].
func (h *Mesh) UpgradeMesh(ctx context.Context) (api.MeshUpgrade, error) {
	const what = "upgrading the mesh"
	ctx, cancel := context.WithTimeout(ctx, upgradeTimeout)
	defer cancel()
	before, r, err := h.Quorum.RaiseLevel(ctx)
	switch {
	case err != nil:
		return api.MeshUpgrade{}, api.Errorf(api.Unavailable, what, "%w", err).
			WithCure("it needs a majority of the servers: check drover status, then run it again")
	case !r.OK:
		return api.MeshUpgrade{}, api.Errorf(api.FailedPrecondition, what, "%s", r.Reason).WithCure(r.Cure)
	}
	return api.MeshUpgrade{PreviousFeatureLevel: uint32(before.Mesh), FeatureLevel: uint32(before.Latest)}, nil
}
