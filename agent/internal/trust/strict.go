package trust

import (
	"context"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/state"
)

// trustService switches the mesh between strict and open.
type trustService struct{ proposer *cluster.Proposer }

func (s trustService) SetTrust(ctx context.Context, req *droverv1.SetTrustRequest) (*droverv1.SetTrustResponse, error) {
	const what = "setting the mesh's trust"
	strict := req.GetTrust() == api.TrustStrict
	if !strict && req.GetTrust() != api.TrustOpen {
		return nil, api.Errorf(api.InvalidArgument, what, "%.40q is neither strict nor open", req.GetTrust())
	}
	return &droverv1.SetTrustResponse{}, s.proposer.Change(ctx, what, state.SetTrust{Strict: strict})
}
