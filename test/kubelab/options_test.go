package kubelab

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/lab"
)

func TestDefaultLayout(t *testing.T) {
	p, err := Options{Lab: lab.Options{Sites: 4}}.plan()
	require.NoError(t, err)
	require.Equal(t, []Cluster{
		{Name: "east", Nodes: []string{"ams", "nyc"}, PodCIDR: netip.MustParsePrefix("10.244.0.0/16")},
		{Name: "west", Nodes: []string{"fra"}, PodCIDR: netip.MustParsePrefix("10.245.0.0/16")},
	}, p.Clusters)
	require.Equal(t, "10.244.2.0/24", p.Clusters[0].subnet("nyc").String())
}

func TestClustersWithOneNetwork(t *testing.T) {
	p, err := Options{OneNetwork: true}.plan()
	require.NoError(t, err)
	for i, movable := range []string{"10.246.0.0/16", "10.247.0.0/16"} {
		c := p.Clusters[i]
		require.Equal(t, "10.244.0.0/16", c.PodCIDR.String())
		require.Equal(t, "10.244.1.0/24", c.subnet(c.Nodes[0]).String())
		require.Equal(t, movable, p.movableCIDR(c.Name).String())
	}
}

func TestInvalidOptions(t *testing.T) {
	ams, fra := []string{"ams"}, []string{"fra"}
	for want, o := range map[string]Options{
		"want 2 or 1.7":             {Containerd: "1.6"},
		"want nftables or iptables": {ProxyMode: "ipvs"},
		"want ptp or flannel":       {CNI: "calico"},
		"want at most 10":           {OneNetwork: true, Clusters: make([]Cluster, 11)},
		"its own pod network":       {OneNetwork: true, Clusters: []Cluster{{Name: "a", Nodes: ams, PodCIDR: network(9)}}},
		"want a name":               {Clusters: []Cluster{{Name: "../a", Nodes: ams}}},
		"no nodes":                  {Clusters: []Cluster{{Name: "a"}}},
		`no site "sin"`:             {Clusters: []Cluster{{Name: "a", Nodes: []string{"sin"}}}},
		"given twice":               {Clusters: []Cluster{{Name: "a", Nodes: ams}, {Name: "a", Nodes: fra}}},
		"already a node of a":       {Clusters: []Cluster{{Name: "a", Nodes: ams}, {Name: "b", Nodes: ams}}},
		"want an IPv4 /16":          {Clusters: []Cluster{{Name: "a", Nodes: ams, PodCIDR: netip.MustParsePrefix("10.1.0.0/24")}}},
		"is taken":                  {Clusters: []Cluster{{Name: "a", Nodes: ams, PodCIDR: netip.MustParsePrefix("10.96.0.0/16")}}},
	} {
		require.ErrorContains(t, o.Validate(), want)
	}
}

func TestMissingProgramsAreExplained(t *testing.T) {
	t.Setenv("TOOLS", t.TempDir())
	p := plan{Containerd: "1.7"}
	require.ErrorContains(t, p.locate(t.TempDir()+"/drover"), "configs/deps.sh kubernetes 1.7")
	require.ErrorContains(t, p.checkBuild(), "make kubernetes")
	p.CNI = flannel
	require.ErrorContains(t, p.locate(t.TempDir()+"/drover"), "configs/deps.sh pod-network")
}
