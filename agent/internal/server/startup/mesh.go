package startup

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/gossip"
	"github.com/drover-mesh/drover/agent/internal/mesh/audit"
	"github.com/drover-mesh/drover/agent/internal/mesh/authz"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/enroll"
	"github.com/drover-mesh/drover/agent/internal/mesh/offline"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/internal/telemetry/history"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/backup"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
	"github.com/drover-mesh/drover/transport"
)

// Links are a node's connections to the other nodes.
type Links struct {
	Audit       *audit.Log
	KnownPeers  *cluster.KnownPeers
	Revocations *enroll.Revocations
	Trust       *cluster.Trust
	Guard       authz.LinkGuard
	Gossip      *gossip.Mesh
	Members     cluster.Members
	Measurer    *cluster.Measurer
	Transport   *transport.Transport
	Peers       *http.Client    // for the control API of other nodes
	Backups     *backup.Service // set by OpenQuorum
	Offline     *offline.Mesh   // set by OpenQuorum
}

// Connect joins the gossip and listens for other nodes.
func Connect(ctx context.Context, n *node.Node, c configs.Config, identity *transport.Identity, version string, log *slog.Logger) (_ *Links, err error) {
	l := &Links{
		Audit:       audit.Open(n.StatePath("audit"), log),
		KnownPeers:  cluster.LoadKnownPeers(n.StatePath("peers.json"), log),
		Measurer:    new(cluster.Measurer),
		Revocations: enroll.LoadRevocations(n.StatePath("revoked.json"), log),
	}
	l.Trust = cluster.LoadTrust(c.Identity, log)
	l.Guard = authz.LinkGuard{Trust: l.Trust, Audit: l.Audit}
	l.Gossip, err = gossip.Open(ctx, gossip.Config{
		Node: c.Node, Site: c.Site, QUIC: c.Address, Version: version,
		Bind: c.Gossip, Join: c.Join, Known: l.KnownPeers.Addrs, Key: identity.GossipKey, Log: log.With("part", "gossip"),
	})
	if err != nil {
		return nil, err
	}
	l.Members = cluster.Members{Self: c.Node, Gossip: l.Gossip}
	l.Transport, err = transport.Listen(transport.Config{
		Addr: c.Address, Identity: identity, Resolve: l.Gossip.Addr, Registered: l.Trust.Registered, Admit: l.Guard.Open,
		BulkRate: int64(c.BulkRate), Log: log.With("part", "transport"), Revoked: l.Revocations.Reason, MemberKey: l.Revocations.MemberKey,
	})
	if err != nil {
		return nil, errors.Join(err, l.Gossip.Close())
	}
	l.Peers = api.PeerClient(func(ctx context.Context, node string) (net.Conn, error) {
		return l.Transport.Dial(ctx, node, transport.API)
	})
	return l, nil
}

// Close closes the transport, then leaves the gossip.
func (l *Links) Close() error { return errors.Join(l.Transport.Close(), l.Gossip.Close()) }

// OpenQuorum starts Raft over the links. The caller closes the quorum before the links.
func (l *Links) OpenQuorum(ctx context.Context, n *node.Node, c configs.Config, commits *events.Log, log *slog.Logger) (*quorum.Quorum, error) {
	servers, err := cluster.BootstrapServers(c)
	if err != nil {
		return nil, err
	}
	records, err := offline.Load(n.StatePath(node.OfflineDir), log)
	if err == nil && c.Offline.NoSecrets {
		err = records.ForgetInputs()
	}
	if err != nil {
		return nil, err
	}
	streams := cluster.RaftStreams{Transport: l.Transport}
	q, err := quorum.Open(ctx, quorum.Config{
		Node: c.Node, Dir: n.StatePath("raft"),
		Server: c.Role == configs.Server, Bootstrap: servers, Peers: l.Members.Alive,
		DeadAfter: time.Duration(c.DeadServerAfter), Lease: time.Duration(c.Lease), Clock: cluster.Clocks, Committed: history.Commits(commits),
		Dial: streams.Dial, Listen: streams.Listen, Forward: cluster.Forwarder{Peers: l.Peers}.Forward, Guard: l.Guard, Log: log,
		BeforePropose: func(ctx context.Context, q *quorum.Quorum, c state.Command) (func(), error) {
			return records.BeforePropose(ctx, q, c)
		},
	})
	if err != nil {
		return nil, err
	}
	l.Revocations.Follow(q)
	l.Trust.Follow(q)
	l.Backups = &backup.Service{Config: c, Mesh: q, Identity: l.Transport.Identity, Log: log}
	l.Offline = &offline.Mesh{State: q, Node: c.Node, Records: records}
	return q, nil
}
