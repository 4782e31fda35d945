package cluster

import (
	"github.com/drover-mesh/drover/agent/gossip"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
)

// Members reports which nodes gossip considers alive.
type Members struct {
	Self   string
	Gossip *gossip.Mesh
}

// Alive returns the names of the other nodes that are alive.
func (m Members) Alive() (names []string) {
	for _, member := range m.Gossip.Members() {
		if member.State == gossip.Alive && member.Node != m.Self {
			names = append(names, member.Node)
		}
	}
	return names
}

// Paths returns the paths to the other nodes that are alive. Any server may be the next leader. A detached node casts doubt only on
// paths with a server at one end: when the leader is lost, all nodes are detached.
func (m Members) Paths(v state.View) (paths []Path) {
	self, _ := v.Node(m.Self)
	for _, member := range m.Gossip.Members() {
		if n, _ := v.Node(member.Node); member.State == gossip.Alive && member.Node != m.Self {
			detached := quorum.Lag(member.Lag) == quorum.Detached
			paths = append(paths, Path{Node: member.Node, Needed: n.Server, Suspect: detached && (n.Server || self.Server)})
		}
	}
	return paths
}

// Behind returns the live nodes that are catching up. Readiness passes them, because their pods and standbys are intact.
func (m Members) Behind() (names []string) {
	for _, member := range m.Gossip.Members() {
		if LagOf(member, "") == quorum.Behind {
			names = append(names, member.Node)
		}
	}
	return names
}

// Readiness returns a snapshot of which nodes can take a pod.
func (m Members) Readiness() Readiness {
	states := map[string]gossip.State{}
	for _, member := range m.Gossip.Members() {
		states[member.Node] = member.State
	}
	return func(node string) string {
		switch s, ok := states[node]; {
		case node == m.Self, s == gossip.Alive:
			return ""
		case !ok:
			return "nothing has been heard of it since the agent of " + m.Self + " started"
		case s == gossip.Left:
			return "its agent has stopped"
		}
		return "it does not answer"
	}
}
