package member

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/kube/install"
	"github.com/drover-mesh/drover/internal/task"
)

// minServers is the fewest servers that must remain when one is removed. With only one, it may need the removed server's vote to
// drop that server from Raft, and no longer accepts its certificate.
const minServers = 2

// leaver is the [api.Client] of the agent that takes its cluster out of the mesh.
type leaver interface {
	ListNodes(ctx context.Context) ([]api.Node, error)
	GetStatus(ctx context.Context) (api.Status, error)
	ListImages(ctx context.Context, node string) ([]api.Image, error)
	RevokeToken(ctx context.Context, id string) (api.Token, error)
	RemoveNode(ctx context.Context, name string, o api.RemoveNodeOptions) (api.Removal, error)
}

// membership divides the mesh's nodes into those of one cluster and the others.
type membership struct {
	own, others []string
	status      api.Status
}

func readMembership(ctx context.Context, agent leaver, cluster string) (m membership, err error) {
	nodes, err := agent.ListNodes(ctx)
	if err != nil {
		return m, err
	}
	for _, n := range nodes {
		if n.Labels[install.ClusterLabel] == cluster {
			m.own = append(m.own, n.Name)
		} else {
			m.others = append(m.others, n.Name)
		}
	}
	m.status, err = agent.GetStatus(ctx)
	return m, err
}

func (m membership) isServer(node string) bool { return slices.Contains(m.status.Servers, node) }

func (m membership) otherServers() []string {
	return slices.DeleteFunc(slices.Clone(m.status.Servers), func(s string) bool { return slices.Contains(m.own, s) })
}

// keepsQuorum reports whether the other nodes can do without the cluster's servers.
func (m membership) keepsQuorum() bool {
	remaining := m.otherServers()
	return len(remaining) == len(m.status.Servers) || len(remaining) >= minServers
}

// Survey asks an agent what depends on its cluster.
func Survey(ctx context.Context, agent *api.Client, cluster string) (s install.Survey, err error) {
	m, err := readMembership(ctx, agent, cluster)
	if err != nil {
		return s, err
	}
	if !m.keepsQuorum() {
		s.Stranded = m.others
	}
	for _, g := range m.status.Migrations {
		if slices.Contains(m.own, g.From) || slices.Contains(m.own, g.To) {
			s.Moves = append(s.Moves, g.Pod)
		}
	}
	pods, err := agent.ListPods(ctx, false)
	for _, p := range pods { // the name of a kubelet's pod is NAME.NAMESPACE.CLUSTER
		if strings.Count(p.Name, ".") >= 2 && strings.HasSuffix(p.Name, "."+cluster) && !slices.Contains(m.own, p.Node) {
			s.Away = append(s.Away, p.Name+" on "+p.Node)
		}
	}
	return s, err
}

const (
	removeTimeout  = time.Minute
	refusalTimeout = 10 * time.Second // longer than the agent dials a server
)

// Leave revokes tokens, and removes a cluster's nodes from the mesh, the agent's own last. The cluster has no moved pods any more.
func Leave(ctx context.Context, agent leaver, cluster string, tokenIDs []string) (install.Notes, error) {
	var result install.Notes
	m, err := readMembership(ctx, agent, cluster)
	self := m.status.Node
	siblings := slices.DeleteFunc(slices.Clone(m.own), func(node string) bool { return node == self })
	switch {
	case err != nil || len(m.others) == 0: // the mesh ends with this cluster
		return result, err
	case !slices.Contains(m.own, self) || isRefused(ctx, agent, m.otherServers()): // an earlier attempt got this far
		if len(siblings) > 0 {
			result.Notes = []string{fmt.Sprintf("%s has left the mesh, which may still list %s; if so, run on a server: drover node rm", self, strings.Join(siblings, ", "))}
		}
		return result, nil
	case !m.keepsQuorum():
		result.Notes = []string{"the mesh has lost its servers, and still lists this cluster's nodes; see drover mesh recover --help"}
		return result, nil
	}
	for _, id := range tokenIDs {
		if _, err := agent.RevokeToken(ctx, id); err != nil && api.AsError(err).Code != api.NotFound {
			return result, err
		}
	}
	for _, node := range siblings {
		if err := removeNode(ctx, agent, node); err != nil {
			return result, err
		}
	}
	if !removeSelf(ctx, agent, self, m.otherServers()) {
		result.Notes = []string{fmt.Sprintf("the mesh has not confirmed the removal of %s; if another node lists it, run there: drover node rm %[1]s", self)}
	}
	return result, nil
}

// removeSelf reports whether the agent's own node is removed.
func removeSelf(ctx context.Context, agent leaver, self string, servers []string) bool {
	ctx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	for {
		attempt, cancel := context.WithTimeout(ctx, 2*retryDelay)
		_, err := agent.RemoveNode(attempt, self, api.RemoveNodeOptions{Force: true, DeletePods: true})
		cancel()
		if err == nil || api.AsError(err).Code == api.NotFound || isRefused(ctx, agent, servers) {
			return true
		}
		if !task.Sleep(ctx, retryDelay) {
			return false
		}
	}
}

// isRefused reports whether a server refuses the agent's certificate. That may be the only sign of the node's removal, because the mesh
// usually hangs up before the node has learned of it.
func isRefused(ctx context.Context, agent leaver, servers []string) bool {
	// Any request that the agent forwards will do.
	answers := task.AskAll(ctx, servers, task.Bounds{Timeout: refusalTimeout}, agent.ListImages)
	return slices.ContainsFunc(answers, func(a task.Answer[[]api.Image]) bool {
		return a.Err != nil && strings.Contains(a.Err.Error(), "refused this node's certificate")
	})
}

// removeNode returns when the node has lost its vote too. Removing the next server before that could cost the quorum.
func removeNode(ctx context.Context, agent leaver, node string) error {
	ctx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	for {
		_, err := agent.RemoveNode(ctx, node, api.RemoveNodeOptions{Force: true, DeletePods: true})
		if err == nil || api.AsError(err).Code == api.NotFound {
			var m membership
			if m.status, err = agent.GetStatus(ctx); err == nil && m.status.Leader != "" && !m.isServer(node) {
				return nil
			}
			err = fmt.Errorf("node %s is removed, but still has a vote; see drover status", node)
		}
		if !task.Sleep(ctx, retryDelay) {
			return err
		}
	}
}
