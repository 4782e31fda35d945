package mesh

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
	"github.com/drover-mesh/drover/agent/gossip"
	"github.com/drover-mesh/drover/agent/internal/feature"
	"github.com/drover-mesh/drover/agent/internal/mesh/audit"
	"github.com/drover-mesh/drover/agent/internal/mesh/authz"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/enroll"
	"github.com/drover-mesh/drover/agent/internal/mesh/offline"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/backup"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
	"github.com/drover-mesh/drover/transport"
)

// Feature holds what later features use.
type Feature struct {
	feature.Work
	Gossip     *gossip.Mesh
	Members    cluster.Members
	Readiness  func() cluster.Readiness
	KnownPeers *cluster.KnownPeers
	Reachable  *cluster.Reachability
	Transport  *transport.Transport
	Peers      *http.Client // for the control API of other nodes
	Trust      *cluster.Trust
	Guard      authz.LinkGuard
	Audit      *audit.Log

	Quorum    *quorum.Quorum
	LastKnown *offline.Mesh // the state for what also runs without a quorum
	Records   *offline.Records
	Reader    *cluster.Reader
	Proposer  *cluster.Proposer
	Backups   *backup.Service
	// Self describes this node, without its tunnels. The first call probes the kernel and CRIU.
	Self func() state.Node

	revocations *enroll.Revocations
}

// New joins the gossip, listens for other nodes, and starts Raft, which reports each command to committed.
func New(ctx context.Context, env feature.Env, identity *transport.Identity, committed func(quorum.Commit)) (f Feature, err error) {
	var opened atomic.Pointer[quorum.Quorum]
	view := func() state.View { // Raft's own connections are checked against it, so it is empty until Raft has started
		if q := opened.Load(); q != nil {
			return q.View()
		}
		return state.View{}
	}
	if err := f.connect(ctx, env, identity, view); err != nil {
		return f, err
	}
	if err := f.openQuorum(ctx, env, committed); err != nil {
		return f, errors.Join(err, f.disconnect())
	}
	opened.Store(f.Quorum)
	f.LastKnown = &offline.Mesh{State: f.Quorum, Node: env.Node.Name, Records: f.Records}
	f.Reader = cluster.NewReader(f.LastKnown)
	f.Proposer = &cluster.Proposer{State: offline.Committed{Mesh: f.LastKnown}, Log: env.Log}
	f.Backups = &backup.Service{Config: env.Config, Mesh: f.Quorum, Identity: f.Transport.Identity, Log: env.LogFor("quorum")}
	f.Self = sync.OnceValue(func() state.Node {
		self := env.Node.Describe(ctx, env.Config, env.Version, env.Log)
		self.Enrols = f.Transport.Identity().Authority != nil
		return self
	})
	enrolment := &enroll.Service{
		Config: env.Config, Quorum: f.Quorum, Transport: f.Transport, Revocations: f.revocations, CaughtUp: f.Reader.CaughtUp(), Log: env.LogFor("enrol"),
	}

	f.API = []feature.Route{feature.Service(droverv1connect.NewBackupsHandler)(f.Backups)}
	f.PeerAPI = []feature.Route{func(...connect.HandlerOption) (string, http.Handler) { // the quorum has its own guard
		return "POST " + cluster.ForwardPath, cluster.ServeForwards(f.Quorum)
	}}
	f.AtStart.Run(enrolment.Run, f.Backups.Run,
		func(ctx context.Context) { cluster.AnnounceLag(ctx, f.Quorum, f.Gossip) },
		func(ctx context.Context) {
			f.Reachable.Run(ctx, f.Transport, func() []cluster.Path { return f.Members.Paths(view()) }, f.Gossip.Watch(ctx))
		},
		func(ctx context.Context) { f.KnownPeers.Run(ctx, f.Quorum) },
		func(ctx context.Context) { f.Trust.Persist(ctx, f.Quorum, f.Reader.CaughtUp()) })
	return f, nil
}

// Close stops Raft, closes the transport, and leaves the gossip.
func (f *Feature) Close() error { return errors.Join(f.Quorum.Close(), f.disconnect()) }

func (f *Feature) disconnect() error { return errors.Join(f.Transport.Close(), f.Gossip.Close()) }

func (f *Feature) connect(ctx context.Context, env feature.Env, identity *transport.Identity, view func() state.View) (err error) {
	c, n := env.Config, env.Node
	f.Audit = audit.Open(n.StatePath("audit"), env.Log)
	f.KnownPeers = cluster.LoadKnownPeers(n.StatePath("peers.json"), env.Log)
	f.revocations = enroll.LoadRevocations(n.StatePath("revoked.json"), view, env.Log)
	f.Trust = cluster.LoadTrust(c.Identity, view, env.Log)
	f.Guard = authz.LinkGuard{Trust: f.Trust, Audit: f.Audit}
	f.Gossip, err = gossip.Open(ctx, gossip.Config{
		Node: c.Node, Site: c.Site, QUIC: c.Address, Version: env.Version,
		Bind: c.Gossip, Join: c.Join, Known: f.KnownPeers.Addrs, Key: identity.GossipKey, Log: env.LogFor("gossip"),
	})
	if err != nil {
		return err
	}
	f.Members = cluster.Members{Self: c.Node, Gossip: f.Gossip}
	f.Readiness, f.Reachable = f.Members.Readiness, new(cluster.Reachability)
	f.Transport, err = transport.Listen(transport.Config{
		Addr: c.Address, Outside: len(c.Endpoints) > 0, Identity: identity, Resolve: f.Gossip.Addr, Registered: f.Trust.Registered, Admit: f.Guard.Open, Unreachable: f.Reachable.Check,
		BulkRate: int64(c.BulkRate), Log: env.LogFor("transport"), Revoked: f.revocations.Reason, MemberKey: f.revocations.MemberKey,
	})
	if err != nil {
		return errors.Join(err, f.Gossip.Close())
	}
	links := f.Transport
	f.Peers = api.PeerClient(func(ctx context.Context, node string) (net.Conn, error) { return links.Dial(ctx, node, transport.API) })
	return nil
}

func (f *Feature) openQuorum(ctx context.Context, env feature.Env, committed func(quorum.Commit)) error {
	c, log := env.Config, env.LogFor("quorum")
	servers, err := cluster.BootstrapServers(c)
	if err != nil {
		return err
	}
	records, err := offline.Load(env.Node.StatePath(node.OfflineDir), log)
	if err == nil && c.Offline.NoSecrets {
		err = records.ForgetInputs()
	}
	if err != nil {
		return err
	}
	f.Records = records
	streams := cluster.RaftStreams{Transport: f.Transport}
	f.Quorum, err = quorum.Open(ctx, quorum.Config{
		Node: c.Node, Dir: env.Node.StatePath("raft"),
		Server: c.Role == configs.Server, Bootstrap: servers, Peers: f.Members.Alive, Saved: func() state.View { return backup.SavedState(c.StateDir) },
		DeadAfter: time.Duration(c.DeadServerAfter), Lease: time.Duration(c.Lease), Clock: cluster.Clocks, Committed: committed,
		Dial: streams.Dial, Listen: streams.Listen, Forward: cluster.Forwarder{Peers: f.Peers}.Forward, Guard: f.Guard, Log: log,
		DialLarge: streams.DialLarge, ForwardLarge: cluster.NewForwarder(f.Transport.DialLarge).Forward,
		ForwardLease: cluster.NewForwarder(f.Transport.Dial).Forward,
		BeforePropose: func(ctx context.Context, q *quorum.Quorum, c state.Command) (func(), error) {
			return records.BeforePropose(ctx, q, c)
		},
	})
	return err
}
