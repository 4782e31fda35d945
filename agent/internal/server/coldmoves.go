package server

import (
	"context"
	"net/http"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
)

// serveColdMoves does this node's part of cold moves in g, and adds their API to mesh.
func (s *Server) serveColdMoves(ctx context.Context, g *errgroup.Group, mesh *http.ServeMux, options []connect.HandlerOption) {
	mesh.Handle(droverv1connect.NewColdMovesHandler(s.Cold, options...))
	if err := s.Backend.Migrations.Restarts.Recover(s.Reader.CaughtUp()); err != nil {
		s.Log.Error("could not read the unfinished restarts; their pods need drover pod start", "err", err)
	}
	g.Go(func() error {
		select {
		case <-s.Reader.CaughtUp():
			s.Cold.Run(ctx)
		case <-ctx.Done():
		}
		return nil
	})
}
