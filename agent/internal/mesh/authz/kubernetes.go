package authz

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/state"
)

// This file has the rules for plain nodes in Kubernetes clusters. A cluster may have no server, so its nodes start their own
// moves and keep its membership. They need no protection from each other: each can create pods anywhere in the cluster.

// clusterLabel names the cluster of a Kubernetes node. A node can't change its labels, so a plain host can't acquire it.
const clusterLabel = "kubernetes-cluster"

// clusterOf returns the cluster that a node registered with, or "".
func clusterOf(v state.View, node string) string {
	n, _ := v.Node(node)
	return n.Configured[clusterLabel]
}

func inCluster(v state.View, node string) error {
	if clusterOf(v, node) == "" {
		return fmt.Errorf("only servers and Kubernetes nodes may, and %s is a plain host", node)
	}
	return nil
}

func inSameCluster(v state.View, node, other string) error {
	if err := inCluster(v, node); err != nil {
		return err
	}
	if clusterOf(v, node) != clusterOf(v, other) {
		return fmt.Errorf("node %.64q is not in the cluster of %s", other, node)
	}
	return nil
}

// clusterSocket admits a call only on the node's own socket. The node then proposes the command itself, and the leader checks it.
func clusterSocket(v state.View, node string, c Call) error {
	if !c.Caller.Local {
		return fmt.Errorf("only servers may, and %s is a plain node", node)
	}
	return inCluster(v, node)
}

func mayJoinCluster(v state.View, node string, c state.JoinCluster) error {
	if clusterOf(v, node) != c.Kubernetes.Cluster {
		return fmt.Errorf("%s did not join as a node of cluster %.64q", node, c.Kubernetes.Cluster)
	}
	if n, _ := v.Node(node); n.Kubernetes != nil && !n.Cordoned &&
		(!slices.Equal(n.Kubernetes.ClusterCIDRs, c.Kubernetes.ClusterCIDRs) || n.Kubernetes.SharedCIDR != c.Kubernetes.SharedCIDR) {
		return fmt.Errorf("%s can't change its cluster's pod networks: undo that, or run drover node cordon for it on a server", node)
	}
	return speaksFor(node, c.Node)
}

// mayAdoptPod keeps a node from posing as another cluster, whose Services and service accounts its pod would get.
func mayAdoptPod(v state.View, node string, c state.AdoptPod) error {
	own := clusterOf(v, node)
	if !slices.Equal(c.Kubernetes.Clusters, []string{own}) || !strings.HasSuffix(c.Name, "."+c.Kubernetes.Namespace+"."+own) {
		return fmt.Errorf("pod %.64q is not from the cluster of %s", c.Name, node)
	}
	return speaksFor(node, c.Node)
}

func mayDescribePod(v state.View, node string, c state.DescribePod) error {
	p, _ := v.PodByUID(c.UID)
	for _, name := range c.Kubernetes.Clusters {
		if p.Kubernetes != nil && name != clusterOf(v, node) && !slices.Contains(p.Kubernetes.Clusters, name) {
			return fmt.Errorf("pod %s has never run in cluster %.64q", p.Name, name)
		}
	}
	return ownsUID(v, node, c.UID)
}

// kubernetesNode admits the nodes that plan their own moves.
func kubernetesNode(v state.View, node string, _ Call) error { return inCluster(v, node) }

// clusterRuns admits a node whose cluster runs all these pods, or alone could adopt them.
func clusterRuns(v state.View, node string, pods ...string) error {
	own := clusterOf(v, node)
	for _, name := range pods {
		if p, adopted := v.Pod(name); adopted && clusterOf(v, p.Node) != own || !adopted && !strings.HasSuffix(name, "."+own) {
			return fmt.Errorf("pod %.64q is not in the cluster of %s", name, node)
		}
	}
	return inCluster(v, node)
}

func mayAbortGroup(v state.View, node string, c state.AbortGroup) error {
	g, ok := v.Group(c.Group)
	if !ok {
		return fmt.Errorf("there is no group %.64q", c.Group)
	}
	var pods []string
	for _, member := range g.Members {
		pods = append(pods, member.Pod)
	}
	return clusterRuns(v, node, pods...)
}

// mayInvite lets a cluster renew the token with which its new nodes join.
func mayInvite(v state.View, node string, c state.CreateToken) error {
	if c.Server || c.Maker != (state.Maker{Node: node}) {
		return errors.New("a plain node can't make a token for servers, or in another's name")
	}
	if n, _ := v.Node(node); n.Kubernetes == nil { // the state ties the token to that cluster
		return fmt.Errorf("only servers and Kubernetes nodes may, and %s is a plain host", node)
	}
	return nil
}

// mayRevokeToken admits a node of the cluster that made the token, or that joined with it.
func mayRevokeToken(v state.View, node string, c state.RevokeToken) error {
	t, _ := v.Token(c.ID)
	if slices.ContainsFunc(t.Used, func(u state.TokenUse) bool { return inSameCluster(v, node, u.Node) == nil }) {
		return nil
	}
	return inSameCluster(v, node, t.Maker.Node)
}
