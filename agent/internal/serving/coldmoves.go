package serving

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
	g.Go(func() error {
		select {
		case <-s.Reader.CaughtUp():
			s.Cold.Run(ctx)
		case <-ctx.Done():
		}
		return nil
	})
}
