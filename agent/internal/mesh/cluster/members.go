package cluster

import "github.com/drover-mesh/drover/agent/gossip"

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
