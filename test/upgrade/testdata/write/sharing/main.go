// Command sharing writes the Raft fixture of feature level 10 into the directory that is its argument. It is built together with
// history.go and must.go of ../stores.
package main

import (
	"net/netip"
	"os"

	"github.com/drover-mesh/drover/state"
)

func main() {
	all := founding()
	for i, c := range all[1:] {
		register := c.(state.RegisterNode)
		register.Node.Version = state.VersionWithLevel("v1", state.LevelSharedNetworks)
		all[i+1] = register
	}
	all = append(all, state.RaiseFeatureLevel{Level: state.LevelSharedNetworks, NewMesh: true})
	writeRaft(os.Args[1], append(all, join("ams", "10.246")), []state.Command{join("fra", "10.247")})
}

func join(node, movable string) state.Command {
	return state.JoinCluster{Node: node, Kubernetes: state.KubernetesNode{
		Cluster: node, ClusterUID: node, Name: node, SharedCIDR: netip.MustParsePrefix("10.42.0.0/16"),
		ClusterCIDRs: []netip.Prefix{netip.MustParsePrefix(movable + ".0.0/16")}, PodCIDRs: []netip.Prefix{netip.MustParsePrefix(movable + ".1.0/24")},
	}}
}
