package server

import (
	"context"
	"net/http"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
	"github.com/drover-mesh/drover/agent/internal/placement/rebalance"
)

// serveRebalancing runs automatic rebalancing in g, and adds the API to control.
func (s *Server) serveRebalancing(ctx context.Context, g *errgroup.Group, control *http.ServeMux, options []connect.HandlerOption) {
	r := &rebalance.Service{
		Node: s.Node.Name, Config: s.Config.Rebalance, View: s.Dispatch.View, Measure: s.Links.Measurer.Fresh, Readiness: s.Links.Members.Readiness,
		RunningDrill: s.Backend.Mesh.RunningDrill, Mover: s.groups(), Proposer: s.Proposer, Events: s.Backend.Migrations.Events,
		Peer: func(node string) *api.Client { return api.NewPeerClient(s.Links.Peers, s.Node.Name, node) }, Log: s.Log.With("part", "rebalance"),
	}
	control.Handle(droverv1connect.NewRebalancingHandler(r, options...))
	g.Go(func() error { r.Run(ctx); return nil })
}
