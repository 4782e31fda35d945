package rotation

import (
	"cmp"
	"context"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/state"
)

// StartRotation implements the API's Rotations service.
func (r *Rotator) StartRotation(ctx context.Context, req *droverv1.StartRotationRequest) (*droverv1.RotationList, error) {
	if err := r.commit(ctx, state.RotateKey{Purpose: state.KeyPurpose(req.GetKey())}); err != nil {
		return nil, err
	}
	return r.GetRotations(ctx, nil)
}

// GetRotations implements the API's Rotations service.
func (r *Rotator) GetRotations(ctx context.Context, _ *droverv1.GetRotationsRequest) (*droverv1.RotationList, error) {
	if err := r.Proposer.Sync(ctx, "listing rotations"); err != nil {
		return nil, err
	}
	v, list := r.Proposer.View(), &droverv1.RotationList{}
	for _, p := range state.KeyPurposes() {
		if rotation := v.Rotation(p); rotation.Busy() {
			phase := cmp.Or(string(rotation.Phase), "pending")
			list.Rotations = append(list.Rotations, &droverv1.Rotation{Key: string(p), Phase: phase, WaitingFor: r.waitingFor(v, p)})
		}
	}
	return list, nil
}
