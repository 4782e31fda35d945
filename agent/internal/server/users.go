package server

import (
	"context"
	"net/http"

	"connectrpc.com/connect"

	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
	"github.com/drover-mesh/drover/agent/internal/trust/users"
	"github.com/drover-mesh/drover/transport"
)

// serveUsers adds the Users service to the control API, and serves that API to users until ctx ends.
func (s *Server) serveUsers(ctx context.Context, control *http.ServeMux, options []connect.HandlerOption) {
	service := &users.Service{Proposer: s.Proposer, Reader: s.Reader, Identity: s.Links.Transport.Identity}
	control.Handle(droverv1connect.NewUsersHandler(service, options...))
	sessions := &users.Sessions{Node: s.Node.Name, State: s.Quorum, Handler: control, Audit: s.Links.Audit, Log: s.Log}
	s.Links.Transport.HandleUsers(func(conn *transport.UserSession) { sessions.Serve(ctx, conn) })
}
