package server

import (
	"context"
	"net/http"
	"net/netip"
	"slices"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/trust/rotation"
	"github.com/drover-mesh/drover/agent/internal/trust/secrets"
	"github.com/drover-mesh/drover/transport"
)

// maxServersFile limits the saved addresses of the servers, in bytes.
const maxServersFile = 1 << 20

// serveRotations does this node's part of key rotations in g, and adds their API to control.
func (s *Server) serveRotations(ctx context.Context, g *errgroup.Group, control *http.ServeMux, options []connect.HandlerOption) {
	log, ready := s.Log.With("part", "rotation"), s.Links.Members.Readiness
	contacts := func() (addrs []netip.AddrPort) {
		for _, gossip := range slices.Concat(s.Config.Join, s.Links.KnownPeers.Addrs()) { // their QUIC port is not configured, but nodes usually share one
			addrs = append(addrs, netip.AddrPortFrom(gossip.Addr(), s.Config.Address.Port()))
		}
		return addrs
	}
	r := &rotation.Rotator{
		Dir: s.Config.Identity, Transport: s.Links.Transport, Proposer: s.Proposer, Readiness: ready, SetGossip: s.Links.Gossip.SetKeys,
		Reseal:   (&secrets.Service{State: s.Quorum, Transport: s.Links.Transport, Readiness: ready}).Reseal,
		Servers:  cluster.LoadPersisted[transport.Place](s.Node.StatePath("keyservers.json"), maxServersFile, "ignoring the saved addresses of servers", log),
		Contacts: contacts, Log: log,
	}
	control.Handle(droverv1connect.NewRotationsHandler(r, options...))
	g.Go(func() error { r.Run(ctx, s.Reader.CaughtUp()); return nil })
}
