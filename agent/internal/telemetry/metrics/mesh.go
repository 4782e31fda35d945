package metrics

import (
	"cmp"
	"context"
	"crypto/x509"
	"slices"
	"sync"

	"github.com/drover-mesh/drover/agent/gossip"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
)

var (
	ready          = gauge("drover_ready", "1 if /readyz passes.")
	alarms         = gauge("drover_node_alarms", "Alarms that say that this node may fail soon.")
	hasLeader      = gauge("drover_raft_has_leader", "1 if this node knows a leader.")
	isLeader       = gauge("drover_raft_is_leader", "1 on the leader.")
	term           = gauge("drover_raft_term", "The current Raft term.")
	appliedIndex   = gauge("drover_raft_applied_index", "Index of the last Raft entry that this node has applied.")
	logStalled     = gauge("drover_raft_log_stalled", "1 on a leader that has had entries to commit for 10 s, and has committed none.")
	behind         = gauge("drover_raft_behind", "1 if this node has lacked committed entries, or a leader, for 10 s.")
	stateSize      = gauge("drover_state_bytes", "Size of the mesh's state, as counted against its limit of 64 MiB.")
	leaderChanges  = counter("drover_raft_leader_changes_total", "How often this node has seen another server become the leader.")
	voters         = gauge("drover_raft_voters", "Servers that have a vote.")
	votersAlive    = gauge("drover_raft_voters_alive", "Servers that have a vote, and that gossip reports as alive.")
	members        = gauge("drover_gossip_members", "The mesh's nodes, by their state in this node's gossip.", "state")
	roundTrip      = gauge("drover_peer_rtt_seconds", "Recent round-trip time to another node.", "peer", "peer_site")
	certificates   = gauge("drover_certificate_expiry_timestamp_seconds", "When a certificate expires, in Unix time.", "certificate")
	leaseRequired  = gauge("drover_lease_required", "1 if a pod with a failover policy runs here, or moves to or from here.")
	leaseRemaining = gauge("drover_lease_remaining_seconds", "Time until this node's lease expires; 0 without a lease.")
	heldPackets    = counter("drover_packets_held_total", "Packets that waited here for a paused pod, and were then delivered.")
	droppedPackets = counter("drover_packets_dropped_total", "Packets for a paused pod that this node has lost.", "reason")
)

// unknownState is that of a node that gossip has not heard of since this agent started.
const unknownState gossip.State = "unknown"

// meshCollector reads the node's place in the mesh. All of that is in memory.
type meshCollector struct {
	node   string
	from   Sources
	health *health

	mu            sync.Mutex
	leader        string // the last one known
	leaderChanges int
}

// watchLeader counts changes of the leader until ctx ends. Scrapes alone would miss those that happen between two of them.
func (c *meshCollector) watchLeader(ctx context.Context) {
	for changed := c.from.Quorum.Watch(ctx); ; {
		select {
		case <-ctx.Done():
			return
		case <-changed:
			c.countLeaders()
		}
	}
}

// countLeaders notes the current leader, and returns the number of changes so far.
func (c *meshCollector) countLeaders() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	leader := c.from.Quorum.Leader()
	if leader != "" && c.leader != "" && leader != c.leader {
		c.leaderChanges++
	}
	c.leader = cmp.Or(leader, c.leader)
	return c.leaderChanges
}

func (c *meshCollector) collect(s scrape) {
	view, status := c.from.Quorum.View(), c.from.Quorum.Status()
	s.add(ready, oneIf(c.health.whyNotReady() == ""))
	s.add(hasLeader, oneIf(status.Leader != ""))
	s.add(isLeader, oneIf(status.Leader == c.node))
	s.add(term, float64(status.Term))
	s.add(appliedIndex, float64(status.Applied))
	s.add(logStalled, oneIf(status.Lag == quorum.Stalled))
	s.add(behind, oneIf(status.Lag == quorum.Behind || status.Lag == quorum.Detached))
	s.add(stateSize, float64(view.Size()))
	s.add(leaderChanges, float64(c.countLeaders()))
	s.add(voters, float64(len(status.Voters)))
	c.collectNodes(s, view, status.Voters)

	self, _ := view.Node(c.node)
	s.add(alarms, float64(len(self.Alarms)))
	s.add(leaseRequired, oneIf(slices.Contains(view.LeaseHolders(), c.node)))
	s.add(leaseRemaining, c.from.Quorum.Lease().Left(cluster.Clocks()).Seconds())

	identity := c.from.Transport.Identity()
	s.add(certificates, float64(identity.Expires.Unix()), "node")
	if ca, err := x509.ParseCertificate(identity.AuthorityCertificate()); err == nil { // it was parsed when it was loaded
		s.add(certificates, float64(ca.NotAfter.Unix()), "ca")
	}

	packets := c.from.Router.HoldCounts()
	s.add(heldPackets, float64(packets.Delivered))
	s.add(droppedPackets, float64(packets.Overflowed), "queue_full")
	s.add(droppedPackets, float64(packets.Dropped), "aborted")
}

// collectNodes leaves out the nodes that were removed from the mesh, which gossip still remembers.
func (c *meshCollector) collectNodes(s scrape, view state.View, servers []string) {
	states := map[string]gossip.State{}
	for _, m := range c.from.Gossip.Members() {
		states[m.Node] = m.State
	}
	count := map[gossip.State]int{gossip.Alive: 0, gossip.Dead: 0, gossip.Left: 0, unknownState: 0}
	var alive []state.Node
	for _, n := range view.Nodes() {
		count[cmp.Or(states[n.Name], unknownState)]++
		if states[n.Name] == gossip.Alive && n.Name != c.node {
			alive = append(alive, n)
		}
	}
	for name, n := range count {
		s.add(members, float64(n), string(name))
	}
	s.add(votersAlive, float64(len(slices.DeleteFunc(slices.Clone(servers), func(name string) bool { return states[name] != gossip.Alive }))))
	for _, n := range choosePeers(c.node, alive, servers) {
		if rtt := cmp.Or(c.from.Gossip.RTT(n.Name), c.from.Transport.RTT(n.Name)); rtt > 0 {
			s.add(roundTrip, rtt.Seconds(), n.Name, n.Site)
		}
	}
}

// choosePeers returns at most maxPeers of the other nodes, which are sorted by name: the servers, then one node of each further
// site, then any. Each node starts after its own name, so that together they cover a large mesh.
func choosePeers(self string, others []state.Node, servers []string) []state.Node {
	next, _ := slices.BinarySearchFunc(others, self, func(n state.Node, name string) int { return cmp.Compare(n.Name, name) })
	var first, ofNewSite, rest []state.Node
	sites := map[string]bool{}
	for _, n := range slices.Concat(others[next:], others[:next]) {
		switch {
		case slices.Contains(servers, n.Name):
			first = append(first, n)
		case !sites[n.Site]:
			ofNewSite = append(ofNewSite, n)
		default:
			rest = append(rest, n)
		}
		sites[n.Site] = true
	}
	return slices.Concat(first, ofNewSite, rest)[:min(len(others), maxPeers)]
}
