package quorum

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// nodeInfo is a node's answer to a server that checks whether a mesh exists.
type nodeInfo struct {
	Stage stage `json:"stage"`
	// First are the node's bootstrap servers.
	First []string `json:"first,omitempty"`
	// Servers are the members of the Raft configuration, as far as the node knows.
	Servers []string `json:"servers,omitempty"`
	// Era is the latest recovery generation of Mesh that the node knows. Both are empty in generation 0.
	Era  uint64 `json:"era,omitempty"`
	Mesh string `json:"mesh,omitempty"`
}

// A stage says how far a node is in joining a mesh.
type stage string

const (
	blank         stage = "blank"    // a server with no state that knows of no mesh
	bootstrapping stage = "founding" // a server that has bootstrapped, and has seen no election yet
	unaware       stage = "ignorant" // a plain node that knows of no mesh
	in            stage = "in"       // any node of a mesh
)

// namesServers reports whether the node knows the servers of an existing mesh.
func (s nodeInfo) namesServers() bool { return s.Stage == in && len(s.Servers) > 0 }

// nodeInfo describes this node.
func (q *Quorum) nodeInfo() *nodeInfo {
	now := q.Status()
	st := &nodeInfo{Stage: in, First: q.bootstrapServers(), Servers: slices.Concat(now.Voters, now.Joining)}
	if st.Era = q.generation.Load(); st.Era > 0 {
		st.Mesh = q.View().MeshID()
	}
	s := q.raftNode.Load()
	switch {
	case s != nil && s.raft.LastIndex() == 1 && s.raft.CurrentTerm() == 1:
		st.Stage = bootstrapping
	case s != nil || q.View().Index() > 0 || now.Leader != "" || damaged(q.cfg.Dir):
	case q.cfg.Server:
		st.Stage = blank
	default:
		st.Stage = unaware
	}
	return st
}

// bootstrapServers returns the sorted names in Config.Bootstrap.
func (q *Quorum) bootstrapServers() []string {
	var names []string
	for _, s := range q.cfg.Bootstrap {
		names = append(names, s.Name)
	}
	slices.Sort(names)
	return names
}

// queryNodes asks nodes what they know of the mesh. Nodes that don't respond are missing from the result.
func (q *Quorum) queryNodes(ctx context.Context, nodes []string) map[string]nodeInfo {
	return q.queryNodesUntil(ctx, nodes, func(nodeInfo) bool { return false })
}

// queryNodesUntil is queryNodes, but returns as soon as one answer is enough.
func (q *Quorum) queryNodesUntil(ctx context.Context, nodes []string, enough func(nodeInfo) bool) map[string]nodeInfo {
	ctx, cancel := context.WithTimeout(ctx, q.cfg.timing.rpc)
	defer cancel()
	var (
		mu   sync.Mutex
		asks sync.WaitGroup
		said = map[string]nodeInfo{}
	)
	for _, node := range nodes {
		if node == q.cfg.Node {
			continue
		}
		asks.Go(func() {
			a, err := q.forward(ctx, node, request{Who: true})
			if err != nil || a.Standing == nil {
				q.log.Debug("could not query a node about the mesh", "peer", node, "error", err)
				return
			}
			if q.trusts(node) {
				q.observeGeneration(a.Standing.Mesh, a.Standing.Era)
			}
			if !q.guardTrusts(node) { // not trusts, or a node could extend its own referral
				a.Standing.Servers = nil
			}
			mu.Lock()
			defer mu.Unlock()
			said[node] = *a.Standing
			if enough(*a.Standing) {
				cancel()
			}
		})
	}
	asks.Wait()
	var hint []string
	for _, s := range said {
		if s.Stage == in {
			hint = append(hint, s.Servers...)
		}
	}
	if len(hint) > 0 {
		q.hint.Store(&referral{hint, time.Now().Add(referralLifetime)})
	}
	return said
}

// mayBootstrap reports whether this server may create a mesh: all bootstrap servers respond, have the same list, and no node
// knows of a mesh. That rules out that this server was a member and lost its disk, because another would remember its votes or
// entries. Otherwise why says what is missing, or is empty if a mesh exists.
func (q *Quorum) mayBootstrap(ctx context.Context) (ok bool, why string) {
	if q.View().Index() > 0 || q.Leader() != "" {
		return false, ""
	}
	said := q.queryNodes(ctx, q.knownNodes())
	for _, s := range said {
		if s.Stage == in {
			return false, ""
		}
	}
	if damaged(q.cfg.Dir) {
		return false, "its log is damaged, and no other server of the mesh answers"
	}
	first := q.bootstrapServers()
	if !slices.Contains(first, q.cfg.Node) {
		return false, "no server of the mesh answers"
	}
	var missing []string
	for _, node := range first {
		switch s, answered := said[node]; {
		case node == q.cfg.Node:
		case !answered:
			missing = append(missing, node)
		case s.Stage == unaware:
			missing = append(missing, node+" (it is not a server)")
		case !slices.Equal(s.First, first):
			missing = append(missing, fmt.Sprintf("%s (its bootstrap servers are %s)", node, strings.Join(s.First, ", ")))
		}
	}
	if len(missing) > 0 {
		return false, fmt.Sprintf("a new mesh needs all of its bootstrap servers (%s); still waiting for %s", strings.Join(first, ", "), strings.Join(missing, ", "))
	}
	return true, ""
}

// bootstrap writes the initial Raft configuration, which is the same on every bootstrap server.
func (q *Quorum) bootstrap(d *disk) error {
	var servers raft.Configuration
	for _, name := range q.bootstrapServers() {
		servers.Servers = append(servers.Servers, raft.Server{
			ID: raft.ServerID(name), Address: raft.ServerAddress(name), Suffrage: raft.Voter,
		})
	}
	q.log.Info("bootstrapping a new mesh", "servers", strings.Join(q.bootstrapServers(), ", "))
	conf := q.cfg.timing.raft(q.cfg.Node, newLogger(q.log))
	if err := raft.BootstrapCluster(conf, d.store, d.store, d.snapshots, nil, servers); err != nil {
		return fmt.Errorf("writing the first configuration: %w", err)
	}
	return nil
}
