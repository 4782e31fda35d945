package authz

import (
	"cmp"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

func (s scope) migrateGroup(req *droverv1.MigrateGroupRequest) error {
	for _, pod := range req.GetPods() {
		if err := s.member(pod); err != nil {
			return err
		}
	}
	return s.place(req.GetTo())
}

// member is [scope.pod], but lets a user without limits name a kubelet's pod that the mesh has not adopted.
func (s scope) member(pod string) error {
	if !s.limited() {
		return nil
	}
	return s.pod(pod)
}

func (s scope) cancelGroup(req *droverv1.CancelGroupRequest) (err error) {
	g, ok := s.view.Group(req.GetId())
	if !ok {
		return api.Errorf(api.NotFound, "", "there is no group %.64q", req.GetId())
	}
	for _, m := range g.Members {
		err = cmp.Or(err, s.member(m.Pod))
		if move, ok := s.view.Migration(m.Migration); ok {
			err = cmp.Or(err, s.place(move.Target))
		}
	}
	return err
}
