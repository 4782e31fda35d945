package server

import (
	"context"
	"net/http"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
	"github.com/drover-mesh/drover/agent/internal/moves/group"
	"github.com/drover-mesh/drover/agent/internal/moves/migration"
	"github.com/drover-mesh/drover/agent/internal/placement/alarms"
)

// serveHealth watches this node and responds to alarms in g, and adds their API to control.
func (s *Server) serveHealth(ctx context.Context, g *errgroup.Group, control *http.ServeMux, options []connect.HandlerOption) {
	log, emit := s.Log.With("part", "health"), s.Backend.Migrations.Events.Emit
	w := &alarms.Watcher{
		Node: s.Node.Name, Config: s.Config.Health, Proposer: s.Proposer, Emit: emit, Log: log,
		Sensors: alarms.Host{Proc: "/proc", StateDir: s.Node.StateDir, CgroupParent: s.Config.CgroupParent, Cgroup: s.Backend.Meter.Driver.Cgroup},
	}
	r := &alarms.Responder{
		Node: s.Node.Name, Config: s.Config.Health, Proposer: s.Proposer, Readiness: s.Links.Members.Readiness, Measured: s.Links.Measurer.Cached,
		WithKubelets: s.Dispatch.WithKubelets, Emit: emit, Log: log,
		Move: func(ctx context.Context, members []group.Member) error {
			_, err := s.groups().Move(ctx, members, api.MoveOptions{}, func(string) api.Progress { return migration.Unobserved{} })
			return err
		},
	}
	control.Handle(droverv1connect.NewAlarmsHandler(r, options...))
	for _, run := range []func(context.Context){w.Run, r.Run} {
		g.Go(func() error {
			select {
			case <-s.Reader.CaughtUp():
				run(ctx)
			case <-ctx.Done():
			}
			return nil
		})
	}
}
