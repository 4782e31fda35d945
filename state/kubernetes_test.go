package state

import (
	"encoding/json"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func testKubernetesNode(cluster, cidr string) KubernetesNode {
	return KubernetesNode{Cluster: cluster, ClusterUID: "uid-" + cluster, Name: "worker", ClusterCIDRs: []netip.Prefix{netip.MustParsePrefix(cidr)}}
}

func testAdoption(name, uid, addr string) AdoptPod {
	return AdoptPod{
		Name: name, UID: uid, Manifest: json.RawMessage(`{}`), Containers: []Container{{Name: "app"}}, Addr: netip.MustParseAddr(addr), Node: "east-1",
		Created: time.Unix(1, 0).UTC(), Kubernetes: KubernetesPod{Namespace: "default", Name: "web", Clusters: []string{"east"}},
	}
}

// twoClusters returns the mesh of small with one node in each of two clusters, and a node that has not joined a cluster.
func twoClusters(t *testing.T) *Machine {
	m := small(t)
	for _, n := range append(m.View().Nodes(), Node{Name: "east-1"}, Node{Name: "west-1"}, Node{Name: "new"}) {
		must(t, m, startAgent(n.Name, LevelKubernetes))
	}
	east := JoinCluster{"east-1", testKubernetesNode("east", "10.244.0.0/16")}
	require.Contains(t, m.View().Gate(east).Reason, "a Kubernetes node needs feature level 3")
	must(t, m, RaiseFeatureLevel{Level: LevelKubernetes})
	must(t, m, east)
	must(t, m, JoinCluster{"west-1", testKubernetesNode("west", "10.245.0.0/16")})
	return m
}

func TestAClusterNeedsItsOwnNameAndPodNetwork(t *testing.T) {
	m := twoClusters(t)
	impostor, outside := testKubernetesNode("east", "10.246.0.0/16"), testKubernetesNode("north", "10.246.0.0/16")
	impostor.ClusterUID, outside.PodCIDRs = "other", []netip.Prefix{netip.MustParsePrefix("10.247.0.0/24")}
	for want, k := range map[string]KubernetesNode{
		"10.244.128.0/17 of cluster north overlaps 10.244.0.0/16 of cluster east": testKubernetesNode("north", "10.244.128.0/17"),
		"overlaps the mesh's own pod network":                                     testKubernetesNode("north", m.View().PodCIDR().String()),
		"not an IPv4 network":                                                     testKubernetesNode("north", "fd00::/64"),
		"another cluster named east":                                              impostor,
		"is outside the pod networks":                                             outside,
	} {
		require.Contains(t, m.Apply(JoinCluster{"new", k}).Reason, want)
	}
	must(t, m, JoinCluster{"new", testKubernetesNode("east", "10.244.0.0/16")})

	must(t, m, startAgent("new", LevelKubernetes))
	m, err := restored(m)
	require.NoError(t, err)
	n, _ := m.View().Node("new")
	require.Equal(t, "east", n.Kubernetes.Cluster, "a restart of the agent and a snapshot keep it")
}

func TestAnAdoptedPodKeepsItsAddressToItself(t *testing.T) {
	m := twoClusters(t)
	for range 2 {
		require.Equal(t, uint64(1), must(t, m, testAdoption("web", "k-1", "10.244.1.5")).Pod.Epoch)
	}
	require.Contains(t, m.Apply(testAdoption("other", "k-2", "10.244.1.5")).Reason, "which pod web is using")
	require.Contains(t, m.Apply(testAdoption("other", "k-2", "10.245.1.5")).Reason, "outside the pod networks")
	require.Contains(t, m.Apply(testAdoption("web", "k-2", "10.244.1.6")).Reason, "there is a pod web already")
	must(t, m, DeletePod{Name: "web", UID: "k-1"})
	must(t, m, testAdoption("other", "k-2", "10.244.1.5"))
}

func TestEachKindOfPodStaysOnItsKindOfNode(t *testing.T) {
	m := twoClusters(t)
	hostPod := m.View().Pods()[0]
	must(t, m, testAdoption("web", "k-1", "10.244.1.5"))
	require.Contains(t, m.Apply(Reserve{Migration: "m-1", Pod: "web", Source: "east-1", Target: "new"}).Reason, "it is not a Kubernetes node")
	require.Contains(t, m.Apply(Reserve{Migration: "m-2", Pod: hostPod.Name, Source: hostPod.Node, Target: "west-1"}).Reason, "runs only the kubelet's pods")
	require.Empty(t, Schedule(m.View(), Request{To: "west-1"}).Node)
	require.Contains(t, m.Apply(JoinCluster{hostPod.Node, testKubernetesNode("east", "10.244.0.0/16")}).Reason, "runs pods of its own")
	must(t, m, Reserve{Migration: "m-3", Pod: "web", Source: "east-1", Target: "west-1"})
}

func TestOnlyTheOwnerDescribesAPod(t *testing.T) {
	m := twoClusters(t)
	must(t, m, testAdoption("web", "k-1", "10.244.1.5"))
	renamed := KubernetesPod{Namespace: "default", Name: "web-2", Clusters: []string{"east", "west"}}
	require.False(t, m.Apply(DescribePod{"k-1", 2, renamed}).OK)
	require.Equal(t, &renamed, must(t, m, DescribePod{"k-1", 1, renamed}).Pod.Kubernetes)
	renamed.Namespace = "kube-system"
	require.Contains(t, m.Apply(DescribePod{"k-1", 1, renamed}).Reason, "can't change its namespace")
}
