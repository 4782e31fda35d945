package server

import (
	"net/http"

	"connectrpc.com/connect"

	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
	"github.com/drover-mesh/drover/agent/internal/moves/group"
)

func (s *Server) groups() *group.Coordinator {
	return &group.Coordinator{Dispatch: s.Dispatch, Proposer: s.Proposer}
}

// serveGroups adds the API for moving groups to control.
func (s *Server) serveGroups(control *http.ServeMux, options []connect.HandlerOption) {
	service := group.Service{Coordinator: s.groups(), Readiness: s.Links.Members.Readiness, Measurer: s.Links.Measurer}
	control.Handle(droverv1connect.NewGroupsHandler(service, options...))
}
