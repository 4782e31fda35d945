package state

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/drover-mesh/drover/state/internal/table"
)

// This file has the rules for [KubernetesNode.SharedCIDR]: only other shared networks may overlap one, and no pod of the mesh has an
// address in one.

// overlapFix says which of two clusters with overlapping networks must change.
func overlapFix(a, b KubernetesNode) string {
	const give = "a moved pod keeps its address, so give %s a cluster.movableCIDR: an unused network of the same size, different in each cluster"
	switch {
	case a.SharedCIDR.IsValid() && b.SharedCIDR.IsValid():
		return fmt.Sprintf("give cluster %s another cluster.movableCIDR: no two clusters may have the same, and no pod network may overlap one", a.Cluster)
	case a.SharedCIDR.IsValid():
		return fmt.Sprintf(give, "cluster "+b.Cluster)
	case b.SharedCIDR.IsValid():
		return fmt.Sprintf(give, "cluster "+a.Cluster)
	}
	return fmt.Sprintf(give, "both clusters")
}

// networks returns all networks in which the cluster's pods have addresses.
func (k KubernetesNode) networks() []netip.Prefix {
	return append(slices.Clone(k.ClusterCIDRs), k.SharedCIDR) // the zero prefix overlaps nothing
}

func (k KubernetesNode) sharedRefusal() string {
	switch p := k.SharedCIDR; {
	case p == netip.Prefix{}:
	case !p.IsValid() || !p.Addr().Is4() || p != p.Masked():
		return fmt.Sprintf("its pod network %s is not an IPv4 network", p)
	case len(k.ClusterCIDRs) != 1 || len(k.PodCIDRs) != 1 || k.ClusterCIDRs[0].Bits() != p.Bits() || k.ClusterCIDRs[0].Overlaps(p):
		return fmt.Sprintf("want one network for movable pods, apart from %s and of the same size, and one part of it for the node", p)
	}
	return ""
}

func (v View) admitShared(node string, k KubernetesNode) Result {
	self := table.At(v.t.nodes, node)
	was := self.Kubernetes
	if was != nil && was.Cluster == k.Cluster && slices.Equal(was.networks(), k.networks()) {
		return Result{OK: true} // its agent starts again
	}
	if was != nil && was.SharedCIDR.IsValid() && !self.Cordoned {
		return refused("the movable pods of node %s have addresses in %s, and would lose their network", node, was.ClusterCIDRs[0]).
			withHint("restore cluster.movableCIDR and cluster.podCIDRs; or delete those pods, and run on a server: drover node cordon " + node)
	}
	if k.SharedCIDR.Overlaps(v.t.podCIDR) {
		return refused("the pod network %s of cluster %s overlaps the mesh's own pod network %s", k.SharedCIDR, k.Cluster, v.t.podCIDR).
			withHint("create the mesh with another mesh.podCIDR")
	}
	if nodes := v.t.network.NodeCIDR; slices.ContainsFunc(k.networks(), nodes.Overlaps) {
		return refused("a pod network of cluster %s overlaps the mesh's node CIDR %s", k.Cluster, nodes).withHint("give the cluster another network")
	}
	for name, n := range table.All(v.t.nodes) {
		if k.SharedCIDR.IsValid() && k.ClusterCIDRs[0].Contains(n.Addr.Addr()) {
			return refused("the network %s for movable pods contains the address of node %s", k.ClusterCIDRs[0], name).withHint("choose another cluster.movableCIDR")
		}
		other := n.Kubernetes
		if other == nil || name == node || other.Cluster == k.Cluster {
			continue
		}
		for _, pair := range [][2][]netip.Prefix{{k.networks(), other.ClusterCIDRs}, {k.ClusterCIDRs, other.networks()}} {
			if a, b, ok := overlap(pair[0], pair[1]); ok {
				return refused("the pod network %s of cluster %s overlaps %s of cluster %s", a, k.Cluster, b, other.Cluster).withHint(overlapFix(k, *other))
			}
		}
	}
	for name, p := range table.All(v.t.pods) {
		if k.SharedCIDR.Contains(p.Addr) {
			return refused("pod %s has moved with an address in %s, so cluster %s can't share that network yet", name, k.SharedCIDR, k.Cluster).
				withHint("delete the pod first, or leave cluster.movableCIDR empty")
		}
	}
	return Result{OK: true}
}

// admitOutsideMovable refuses a node whose address the Kubernetes nodes route to pods.
func (v View) admitOutsideMovable(n Node) Result {
	for _, other := range table.All(v.t.nodes) {
		if k := other.Kubernetes; k != nil && k.SharedCIDR.IsValid() && k.ClusterCIDRs[0].Contains(n.Addr.Addr()) {
			return refused("the address %s of node %s is in %s, the network for movable pods of cluster %s", n.Addr.Addr(), n.Name, k.ClusterCIDRs[0], k.Cluster).
				withHint("give the node another address, or change that cluster.movableCIDR")
		}
	}
	return Result{OK: true}
}

// isShared reports whether pods of several clusters may have an address.
func (v View) isShared(addr netip.Addr) bool {
	return slices.ContainsFunc(v.Nodes(), func(n Node) bool { return n.Kubernetes != nil && n.Kubernetes.SharedCIDR.Contains(addr) })
}
