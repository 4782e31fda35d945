package authz

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

func joinCluster(node, cluster string, network int) state.JoinCluster {
	return state.JoinCluster{Node: node, Kubernetes: state.KubernetesNode{
		Cluster: cluster, ClusterUID: cluster, Name: node, ClusterCIDRs: []netip.Prefix{netip.MustParsePrefix(fmt.Sprintf("10.%d.0.0/16", network))},
	}}
}

// withClusters adds the nodes a1 and a2 of cluster a, and b1 of cluster b.
func withClusters(t *testing.T) proposals {
	m := newProposals(t)
	for i, name := range []string{"a1", "a2", "b1"} {
		m.allowed(name, state.RegisterNode{Node: state.Node{
			Name: name, Site: name, Addr: netip.MustParseAddrPort(fmt.Sprintf("10.78.%d.1:7400", i)), CRIU: "4.2.1",
			Version: state.VersionWithLevel("v1", state.LevelTrust), Configured: map[string]string{clusterLabel: name[:1]},
		}}, joinCluster(name, name[:1], 1+i/2))
	}
	return m
}

func TestKubernetesNodeMovesOnlyItsOwnPods(t *testing.T) {
	m := withClusters(t)
	m.denied("fra", joinCluster("fra", "a", 1))
	m.denied("a1", joinCluster("a1", "b", 2), joinCluster("a2", "a", 1), joinCluster("a1", "a", 9))

	in := func(clusters ...string) state.KubernetesPod {
		return state.KubernetesPod{Namespace: "shop", Name: "db", Clusters: clusters}
	}
	adopt := state.AdoptPod{
		Name: "db.shop.a", UID: "db", Node: "a1", Manifest: []byte(`{}`), Containers: []state.Container{{Name: "main"}},
		Addr: netip.MustParseAddr("10.1.0.5"), Kubernetes: in("a"),
	}
	foreign, misnamed := adopt, adopt
	foreign.Kubernetes, misnamed.Name = in("b"), "db"
	m.denied("a1", foreign, misnamed)
	m.denied("a2", adopt)
	m.only("a1", adopt, state.DescribePod{UID: "db", Epoch: 1, Kubernetes: in("a")})
	m.denied("a1", state.DescribePod{UID: "db", Epoch: 1, Kubernetes: in("a", "b")})
	m.denied("a2", state.Reserve{Migration: "m", Pod: adopt.Name, Source: "a2", Target: "b1", Epoch: 1})
	m.only("a1", state.Reserve{Migration: "m", Pod: adopt.Name, Source: "a1", Target: "b1", Epoch: 1})
	m.allowed("b1", state.Activate{Migration: "m", Node: "b1", Epoch: 2})
	require.Error(t, clusterRuns(m.View(), "a2", adopt.Name), "the pod has left, although its name has not changed")
	require.NoError(t, clusterRuns(m.View(), "b1", adopt.Name))
}

func TestClusterKeepsOnlyItsOwnMembership(t *testing.T) {
	m := withClusters(t)
	token := func(maker string, server bool) state.CreateToken {
		return state.CreateToken{
			ID: "t-1", Hash: state.Digest("sha256:" + strings.Repeat("a", 64)), Uses: 1, Server: server,
			Created: time.Now(), Expires: time.Now().Add(time.Hour), Maker: state.Maker{Node: maker},
		}
	}
	m.denied("fra", token("fra", false), state.ForgetNode{Name: "nyc"})
	m.denied("a1", token("a1", true), token("hub", false), token("", false), state.ForgetNode{Name: "hub"})
	m.allowed("a1", token("a1", false))

	hash := token("a1", false).Hash
	m.allowed("hub", state.UseToken{ID: "t-1", Hash: hash, Node: "new", Key: hash, At: time.Now(), FeatureLevel: state.LevelTrust})
	register := func(labels map[string]string) state.Command {
		return state.RegisterNode{Node: state.Node{Name: "new", Site: "new", Version: state.VersionWithLevel("v1", state.LevelTrust), Configured: labels}}
	}
	m.denied("new", register(nil), register(map[string]string{clusterLabel: "b"}))
	m.allowed("new", register(map[string]string{clusterLabel: "a"}))
	m.denied("new", token("new", false))
	require.Empty(t, state.Schedule(m.View(), state.Request{To: "new"}).Node, "it gets no host pods")

	leave := []state.Command{state.RevokeToken{ID: "t-1", Reason: "replaced"}, state.ForgetNode{Name: "a1"}}
	m.denied("b1", leave...)
	m.allowed("a2", leave...)

	require.NoError(t, clusterSocket(m.View(), "a2", Call{Caller: Caller{Local: true}}))
	require.Error(t, clusterSocket(m.View(), "a2", Call{}), "a server would propose the command in its own name")
}

func TestClusterGroupsOnlyItsOwnPods(t *testing.T) {
	m := withClusters(t)
	for _, n := range m.View().Nodes() {
		n.Version = state.VersionWithLevel("v1", state.LevelPlacement)
		m.allowed("hub", state.RegisterNode{Node: n})
	}
	m.allowed("hub", state.RaiseFeatureLevel{Level: state.LevelPlacement}, state.CreateGroup{Group: "mixed", Pods: []string{"db.shop.a", "db.shop.b"}})
	m.denied("a1", state.CreateGroup{Group: "g", Pods: []string{"db.shop.a", "db.shop.b"}}, state.AbortGroup{Group: "mixed"}, state.AbortGroup{Group: "later"})
	for _, c := range []state.Command{state.CreateGroup{Group: "g", Pods: []string{"db.shop.a", "web.shop.a"}}, state.AbortGroup{Group: "g", Reason: "test"}} {
		m.denied("b1", c)
		m.denied("fra", c)
		m.allowed("a2", c)
	}
}
