package trust

import (
	"context"
	"net/netip"
	"slices"

	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
	"github.com/drover-mesh/drover/agent/internal/feature"
	"github.com/drover-mesh/drover/agent/internal/mesh"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/trust/rotation"
	"github.com/drover-mesh/drover/agent/internal/trust/secrets"
	"github.com/drover-mesh/drover/agent/internal/trust/users"
	"github.com/drover-mesh/drover/transport"
)

// Feature holds what later features use.
type Feature struct {
	feature.Work
	Secrets *secrets.Service
}

// maxServersFile limits the saved addresses of the servers, in bytes.
const maxServersFile = 1 << 20

// New builds the services for Secrets, users and key rotation.
func New(env feature.Env, m mesh.Feature) (f Feature) {
	f.Secrets = &secrets.Service{State: m.LastKnown, Transport: m.Transport, Readiness: m.Readiness}
	log := env.LogFor("rotation")
	rotator := &rotation.Rotator{
		Dir: env.Config.Identity, Transport: m.Transport, Proposer: m.Proposer, Readiness: m.Readiness, SetGossip: m.Gossip.SetKeys, Log: log,
		Reseal:  (&secrets.Service{State: m.Quorum, Transport: m.Transport, Readiness: m.Readiness}).Reseal,
		Servers: cluster.LoadPersisted[transport.Place](env.Node.StatePath("keyservers.json"), maxServersFile, "ignoring the saved addresses of servers", log),
		Contacts: func() (addrs []netip.AddrPort) {
			for _, gossip := range slices.Concat(env.Config.Join, m.KnownPeers.Addrs()) { // their QUIC port is not configured, but nodes usually share one
				addrs = append(addrs, netip.AddrPortFrom(gossip.Addr(), env.Config.Address.Port()))
			}
			return addrs
		},
	}

	f.API = []feature.Route{
		feature.Service(droverv1connect.NewRotationsHandler)(rotator),
		feature.Service(droverv1connect.NewTrustHandler)(trustService{m.Proposer}),
		feature.Service(droverv1connect.NewUsersHandler)(&users.Service{Proposer: m.Proposer, Reader: m.Reader, Identity: m.Transport.Identity}),
	}
	f.AtStart.Run(func(ctx context.Context) { rotator.Run(ctx, m.Reader.CaughtUp()) })
	return f
}
