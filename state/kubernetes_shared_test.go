package state

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
)

func sharingNode(cluster, shared, movable string) KubernetesNode {
	k := testKubernetesNode(cluster, movable)
	k.SharedCIDR, k.PodCIDRs = netip.MustParsePrefix(shared), []netip.Prefix{netip.PrefixFrom(k.ClusterCIDRs[0].Addr(), 24)}
	return k
}

func TestClustersShareANetworkOnceNoneMovesPodsFromIt(t *testing.T) {
	m := twoClusters(t)
	east, north := sharingNode("east", "10.244.0.0/16", "10.246.0.0/16"), sharingNode("north", "10.244.0.0/16", "10.247.0.0/16")
	require.Contains(t, m.View().Gate(JoinCluster{"new", north}).Reason, "cluster.movableCIDR needs feature level 10")
	for _, n := range append(m.View().Nodes(), Node{Name: "east-2"}) {
		must(t, m, startAgent(n.Name, LevelSharedNetworks))
	}
	must(t, m, RaiseFeatureLevel{Level: LevelSharedNetworks})
	require.Contains(t, m.Apply(JoinCluster{"new", testKubernetesNode("north", "10.244.0.0/16")}).Cure, "give both clusters a cluster.movableCIDR")
	require.Contains(t, m.Apply(JoinCluster{"new", north}).Cure, "give cluster east a cluster.movableCIDR")

	must(t, m, testAdoption("web", "k-1", "10.244.1.5"))
	require.Contains(t, m.Apply(JoinCluster{"east-2", east}).Reason, "pod web has moved with an address in 10.244.0.0/16")
	must(t, m, DeletePod{Name: "web", UID: "k-1"})
	must(t, m, JoinCluster{"east-2", east})
	require.Contains(t, m.Apply(testAdoption("web", "k-1", "10.244.1.5")).Reason, "a network that clusters may share", "east-1 still has the old settings")
	must(t, m, JoinCluster{"east-1", east})
	must(t, m, testAdoption("web", "k-1", "10.246.0.5"))

	noPart := north
	noPart.PodCIDRs = nil
	for want, k := range map[string]KubernetesNode{
		"10.244.0.0/16 of cluster north overlaps 10.244.0.0/16 of cluster east": testKubernetesNode("north", "10.244.0.0/16"),
		"10.246.0.0/16 of cluster north overlaps 10.246.0.0/16 of cluster east": sharingNode("north", "10.244.0.0/16", "10.246.0.0/16"),
		"10.245.0.0/16 of cluster north overlaps 10.245.0.0/16 of cluster west": sharingNode("north", "10.245.0.0/16", "10.247.0.0/16"),
		"overlaps the mesh's own pod network":                                   sharingNode("north", "10.0.0.0/8", "11.0.0.0/8"),
		"of the same size":                                                      sharingNode("north", "10.244.0.0/16", "10.247.0.0/17"),
		"not an IPv4 network":                                                   sharingNode("north", "fd00::/16", "10.247.0.0/16"),
		"one part of it for the node":                                           noPart,
	} {
		require.Contains(t, m.Apply(JoinCluster{"new", k}).Reason, want)
	}
	require.Contains(t, m.Apply(JoinCluster{"new", testKubernetesNode("north", "10.244.0.0/16")}).Cure, "give cluster north a cluster.movableCIDR")
	require.Contains(t, m.Apply(JoinCluster{"new", sharingNode("north", "10.244.0.0/16", "10.246.0.0/16")}).Cure, "give cluster north another")
	must(t, m, JoinCluster{"new", north})
	later := startAgent("later", LevelSharedNetworks)
	later.Node.Addr = netip.MustParseAddrPort("10.247.9.9:7400")
	require.Contains(t, m.Apply(later).Reason, "10.247.9.9 of node later is in 10.247.0.0/16")
	later.Node.Addr = netip.MustParseAddrPort("10.249.9.9:7400")
	must(t, m, later)
	must(t, m, JoinCluster{"new", north})
	require.Contains(t, m.Apply(JoinCluster{"later", sharingNode("south", "10.244.0.0/16", "10.249.0.0/16")}).Reason, "contains the address of node later")
	require.Contains(t, m.Apply(JoinCluster{"new", sharingNode("north", "10.244.0.0/16", "10.248.0.0/16")}).Reason, "would lose their network")
}
