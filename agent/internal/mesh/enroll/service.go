package enroll

import (
	"context"
	"log/slog"
	"sync"

	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
	"github.com/drover-mesh/drover/transport"
)

// Service is the background work of this package on one node.
type Service struct {
	Config      configs.Config
	Quorum      *quorum.Quorum
	Transport   *transport.Transport
	Revocations *Revocations
	CaughtUp    <-chan struct{} // closed once this node has a current view of the mesh
	Log         *slog.Logger
}

// Run admits new nodes, renews this node's certificate, and keeps removed nodes out, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	settings := func() transport.Settings { return Settings(s.Config, s.Quorum.View()) }
	enroller := &Enroller{
		Node: s.Config.Node, Identity: s.Transport.Identity, State: s.Quorum, Settings: settings, Log: s.Log,
		Self: state.Node{Addr: s.Config.Address, Endpoints: s.Config.Endpoints}, NodeCIDR: s.Config.NodeCIDR,
	}
	renewer := &Renewer{Dir: s.Config.Identity, Transport: s.Transport, View: s.Quorum.View, Log: s.Log}
	var loops sync.WaitGroup
	defer loops.Wait()
	loops.Go(func() {
		if err := enroller.Serve(ctx, s.Transport.Listener(transport.Enrol)); err != nil {
			s.Log.Error("enrolling nodes has ended", "err", err)
		}
	})
	loops.Go(func() {
		if s.Transport.Identity().Authority == nil { // only a current view says which node can sign
			select {
			case <-s.CaughtUp:
			case <-ctx.Done():
			}
		}
		renewer.Run(ctx)
	})
	loops.Go(func() { s.Revocations.Enforce(ctx, s.Quorum, s.Transport) })
	loops.Go(func() { s.Revocations.Persist(ctx, s.Quorum, s.CaughtUp) })
	select {
	case <-s.CaughtUp:
		s.Revocations.caughtUp(s.Quorum)
	case <-ctx.Done():
	}
}
