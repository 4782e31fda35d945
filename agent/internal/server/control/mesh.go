package control

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/offline"
	"github.com/drover-mesh/drover/agent/internal/moves"
	"github.com/drover-mesh/drover/agent/internal/network/nat"
	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/agent/internal/workloads/health"
	"github.com/drover-mesh/drover/agent/internal/workloads/podapi"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
	"github.com/drover-mesh/drover/transport"
)

// Mesh serves the API for the status of the mesh, and key rotation.
type Mesh struct {
	BackupProblem   func() string
	BGPSessions     func(context.Context) []api.BGPSession
	ClockOffsets    func() map[string]time.Duration
	Config          configs.Config
	Health          func() health.Report
	Migrations      *moves.Migrations
	NetworkProblems func() []string
	Nodes           *Nodes
	Pods            *podapi.Pods
	Quorum          *quorum.Quorum
	Router          *routing.Router
	RunningDrill    func() *api.RunningDrill
	Started         time.Time
	State           *offline.Mesh
	Transport       *transport.Transport
	Version         string
}

// GetStatus implements [api.Mesh].
func (h *Mesh) GetStatus(ctx context.Context) (api.Status, error) {
	v := h.State.View()
	nodes, err := h.Nodes.ListNodes(ctx)
	if err != nil {
		return api.Status{}, err
	}
	q := h.Quorum.Status()
	s := api.Status{
		Node: h.Config.Node, Site: h.Config.Site, Version: h.Version, Started: h.Started,
		Leader: q.Leader, Role: q.Role, Servers: q.Voters, AppliedIndex: v.Index(), NodesKnown: len(nodes), Drill: h.RunningDrill(),
	}
	levels := h.Quorum.Levels()
	s.FeatureLevel, s.LatestFeatureLevel, s.NodesToUpgrade = uint32(levels.Mesh), uint32(levels.Latest), levels.Behind
	s.Trust, s.Copies = cluster.TrustOf(v), leftCopies(v)
	s.UpgradeAvailable = len(nodes) > 0 && levels.Mesh < levels.Latest && len(levels.Behind) == 0
	if v.PodCIDR().IsValid() {
		s.PodCIDR, s.Overlay = v.PodCIDR().String(), string(v.Backend())
	}
	if v.PodCIDR6().IsValid() {
		s.PodCIDR6 = v.PodCIDR6().String()
	}
	id := h.Transport.Identity()
	checkClocks(&s, h.ClockOffsets()) // first, because a wrong clock causes other problems
	checkCertificate(&s, time.Now(), id.ValidFrom(), id.Expires)
	leastMTU := "1280"
	if v.Network().NodeCIDR.IsValid() {
		leastMTU += ", or 1418 behind NAT if it drops fragments"
	}
	for _, n := range nodes {
		switch n.State {
		case api.NodeAlive:
			s.NodesAlive++
		case api.NodeLeft:
			s.Problems = append(s.Problems, fmt.Sprintf("node %s has left", n.Name))
		default:
			s.Problems = append(s.Problems, fmt.Sprintf("node %s is %s", n.Name, n.State))
		}
		if n.Unreachable != "" && s.ClockProblem == "" {
			s.Problems = append(s.Problems, fmt.Sprintf("node %s answers gossip, but not at %s (%s): allow that UDP port in both directions, "+
				"and check that the path's MTU is at least %s", n.Name, n.Address, n.Unreachable, leastMTU))
		} else if n.Lag != "" {
			s.Problems = append(s.Problems, cluster.DescribeLag(n.Name, quorum.Lag(n.Lag)))
		}
	}
	s.PodsTotal, s.PodsHere = len(v.Pods()), len(v.PodsAt(h.Config.Node))
	s.PodsAsleep = len(slices.DeleteFunc(v.Pods(), func(p state.Pod) bool { return p.Sleep == nil }))
	s.Problems = append(s.Problems, h.brokenTunnels(nodes)...)
	if tunnels := h.Router.Tunnels; tunnels != nil {
		s.Problems = append(s.Problems, nat.Problems(ctx, tunnels.Traversal, v, h.Config.Node)...)
	}
	if s.StateSaved = h.State.Saved(); !s.StateSaved.IsZero() {
		// The quorum's state is not loaded yet, so it can't tell which nodes are behind.
		s.FeatureLevel, s.UpgradeAvailable, s.NodesToUpgrade = uint32(v.FeatureLevel()), false, nil
		s.Problems = append(s.Problems, describeOffline(s))
	} else if s.Leader == "" {
		s.Problems = append(s.Problems, "the mesh has no leader: pods keep running, but none can be started, moved or removed "+
			"until a majority of the servers is reachable")
	}
	checkLease(&s, time.Duration(h.Config.Lease), h.Transport.RTT)
	s.Problems = slices.Concat(s.Problems, h.NetworkProblems(), cluster.Alarms(v.Nodes()...))
	if v.Size() > state.MaxSize*9/10 {
		s.Problems = append(s.Problems, fmt.Sprintf("the mesh's state is nearly full, at %.1f of %d MiB: delete ConfigMaps, Secrets or workloads that you don't need",
			float64(v.Size())/(1<<20), state.MaxSize>>20))
	}
	if v.Rotation(state.KeyCA).Busy() {
		s.Problems = append(s.Problems, "no host can join until the CA is rotated: drover mesh rotate-ca --watch shows what that waits for")
	}
	addBGP(&s, h.BGPSessions(ctx))
	if problem := h.BackupProblem(); problem != "" {
		s.Problems = append(s.Problems, problem)
	}
	if q.Waiting != "" {
		s.Problems = append(s.Problems, q.Waiting)
	}
	for _, m := range v.OpenMigrations() {
		s.Migrations = append(s.Migrations, h.Migrations.DescribeMove(m))
		if why := cluster.Unsettled(v, m.ID, h.Nodes.Readiness()); why != "" {
			s.Problems = append(s.Problems, fmt.Sprintf("the move of pod %s can't end: %s", m.Pod, why))
		}
	}
	addUnhealthy(&s, h.Health(), h.troubledPods(v))
	return s, nil
}

// leftCopies names the copies that wait for a user's decision.
func leftCopies(v state.View) (names []string) {
	for _, c := range v.Copies() {
		if c.Kept() && c.Kind != state.CopyStandby {
			names = append(names, c.Name)
		}
	}
	return names
}

// addBGP adds the sessions, and a problem for each that is down.
func addBGP(s *api.Status, sessions []api.BGPSession) {
	s.BGPSessions = sessions
	for _, b := range sessions {
		if !b.Established() {
			s.Problems = append(s.Problems, fmt.Sprintf("the BGP session with %s is down: %s", b.Peer,
				cmp.Or(b.Error, "check that the router accepts connections from this node, and that the AS numbers and passwords match")))
		}
	}
}

// checkLease compares a server's lease with the time that an election takes. Fewer than three servers can't replace a leader.
func checkLease(s *api.Status, lease time.Duration, rtt func(node string) time.Duration) {
	if len(s.Servers) < 3 || !slices.Contains(s.Servers, s.Node) {
		return
	}
	farthest := slices.MaxFunc(s.Servers, func(a, b string) int { return cmp.Compare(rtt(a), rtt(b)) })
	trip := rtt(farthest).Round(time.Millisecond)
	safe := quorum.SafeLease(trip)
	s.LeaseMS, s.ServerRTTms, s.SafeLeaseMS = api.Milliseconds(lease), api.Milliseconds(trip), api.Milliseconds(safe)
	if lease < safe {
		s.Problems = append(s.Problems, fmt.Sprintf("the lease of %s is too short for the round trip of %s to server %s: if the leader is lost, "+
			"pods with a failover policy freeze on healthy nodes during the election. Set lease to %s or more on all servers",
			lease, trip, farthest, safe))
	}
}

// brokenTunnels describes the live nodes that can't be reached through their tunnels.
func (h *Mesh) brokenTunnels(nodes []api.Node) (problems []string) {
	tunnels := h.Router.Tunnels
	if tunnels == nil {
		return nil
	}
	silent := tunnels.Silent()
	for _, n := range nodes {
		if n.State == api.NodeAlive && slices.Contains(silent, n.Name) {
			problems = append(problems, fmt.Sprintf("no packets arrive through the tunnel from node %s, so pods here can't reach pods there: "+
				"allow UDP %d and %d between the hosts",
				n.Name, h.Config.Overlay.Port, h.Config.Overlay.Port+1))
		}
	}
	return problems
}

// rotateTimeout limits the wait for a key rotation. It takes a few seconds if all nodes are up.
const rotateTimeout = 5 * time.Minute

// RotateKeys implements [api.Mesh].
func (h *Mesh) RotateKeys(ctx context.Context) error {
	const what = "rotating the tunnel keys"
	tunnels := h.Router.Tunnels
	if tunnels == nil {
		return api.Errorf(api.FailedPrecondition, what, "this mesh does not encrypt pod traffic: its overlay is %s", h.Config.Overlay.Backend)
	}
	if err := tunnels.Rotate(); err != nil {
		return api.Errorf(api.FailedPrecondition, what, "%w", err).
			WithCure("see drover node ls. The rotation continues when all nodes are alive; remove a lost node with drover node rm")
	}
	ctx, cancel := context.WithTimeout(ctx, rotateTimeout)
	defer cancel()
	for {
		changing, behind := tunnels.Changing()
		if !changing && len(behind) == 0 {
			return nil
		}
		if !task.Sleep(ctx, 100*time.Millisecond) {
			return api.Errorf(api.Unavailable, what, "it has started, and is waiting for %s", strings.Join(behind, ", ")).
				WithCure("no action is needed: the rotation continues when all nodes are alive. Until then, both old and new keys are valid")
		}
	}
}

// describeOffline explains why a node works from its saved state.
func describeOffline(s api.Status) string {
	meanwhile := "it runs the pods that no other node can have, from the state that it saved at " + s.StateSaved.UTC().Format(time.DateTime+" MST")
	if s.Leader != "" {
		return "this node has not caught up with the mesh since it started: " + meanwhile
	}
	return "this node has not reached a majority of the servers since it started: " + meanwhile +
		". If the node was removed from the mesh, switch it off: those pods may run twice"
}
