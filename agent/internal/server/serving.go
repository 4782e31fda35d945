package server

import (
	"context"
	"log/slog"
	"net"
	"net/http"

	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
	"github.com/drover-mesh/drover/agent/internal/custody/copies"
	"github.com/drover-mesh/drover/agent/internal/measure/topology"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/peer"
	"github.com/drover-mesh/drover/agent/internal/moves/coldmove"
	"github.com/drover-mesh/drover/agent/internal/moves/dispatch"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/server/control"
	"github.com/drover-mesh/drover/agent/internal/server/startup"
	"github.com/drover-mesh/drover/agent/internal/telemetry/history"
	"github.com/drover-mesh/drover/agent/internal/telemetry/metrics"
	"github.com/drover-mesh/drover/agent/internal/workloads"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state/quorum"
	"github.com/drover-mesh/drover/transport"
)

// Server holds what the handlers are built from.
type Server struct {
	Config     configs.Config
	Node       *node.Node
	Links      *startup.Links
	Quorum     *quorum.Quorum
	Reader     *cluster.Reader
	Proposer   *cluster.Proposer
	Backend    control.Backend
	Dispatch   *dispatch.Dispatcher
	History    *history.Service
	Topology   *topology.Service
	Placements workloads.Peers
	Cold       *coldmove.Mover
	Metrics    *metrics.Service
	Log        *slog.Logger
}

// API serves the control API on the local socket and to other nodes, in g.
func (s *Server) API(ctx context.Context, g *errgroup.Group, socket net.Listener) {
	config := api.HandlerConfig{Node: s.Node.Name, Peers: s.Links.Peers, Log: s.Log.With("part", "api"), Guard: s.guard(), Delegator: s}
	options := config.Options()

	control := http.NewServeMux()
	s.serveHealth(ctx, g, control, options)
	s.serveRotations(ctx, g, control, options)
	control.Handle("/", api.NewHandler(s.Backend, config))
	s.serveRebalancing(ctx, g, control, options)
	control.Handle(droverv1connect.NewTrustHandler(trustService{s.Proposer}, options...))
	control.Handle(droverv1connect.NewTopologyHandler(s.Topology, options...))
	g.Go(func() error { s.Topology.Run(ctx); return nil })
	s.Links.Measurer.Follow(s.Topology)
	s.serveGroups(control, options)
	control.Handle(api.NewSiteDrainsHandler(s.Backend.Drainer, options...))
	control.Handle(droverv1connect.NewCopiesHandler(copies.Service{Reader: s.Reader, Proposer: s.Proposer}, options...))
	s.serveUsers(ctx, control, options)
	control.Handle(droverv1connect.NewBackupsHandler(s.Links.Backups, options...))

	mesh := http.NewServeMux()
	mesh.Handle("/", control)
	mesh.Handle(s.History.Handler(options...))
	mesh.Handle(s.Placements.Handler(options...))
	s.serveColdMoves(ctx, g, mesh, options)
	s.Dispatch.Mount(mesh, options...)
	mesh.Handle("POST "+cluster.ForwardPath, cluster.ServeForwards(s.Quorum))

	g.Go(func() error { return api.Serve(ctx, socket, s.Metrics.Beside(s.withStateAge(control)), s.Log) })
	g.Go(func() error { return api.Serve(ctx, s.Links.Transport.Listener(transport.API), mesh, s.Log) })
}

// Peers serves the requests of other nodes for moves, standbys and layers, in g.
func (s *Server) Peers(ctx context.Context, g *errgroup.Group, server peer.Server) {
	server.Prepared = cluster.Leadership{Quorum: s.Quorum, RTT: s.Links.Transport.RTT, Log: s.Log.With("part", "quorum")}.Request
	server.Freezing = s.expediteConsensus
	for _, kind := range []transport.Kind{transport.Move, transport.Bulk, transport.Wide} {
		g.Go(func() error { return server.Serve(ctx, s.Links.Transport.Listener(kind)) })
	}
}

// expediteConsensus keeps a lost packet to or from a server from delaying the next commits.
func (s *Server) expediteConsensus() {
	for _, n := range s.Quorum.View().Nodes() {
		if n.Server && n.Name != s.Node.Name {
			s.Links.Transport.Expedite(n.Name)
		}
	}
}
