// Command nat writes the Raft fixture of feature level 11 into the directory that is its argument. It is built together with
// history.go and must.go of ../stores.
package main

import (
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/drover-mesh/drover/state"
)

func main() {
	pods, nodes := netip.MustParsePrefix("10.88.0.0/16"), netip.MustParsePrefix("172.20.0.0/24")
	digest, at := state.Digest("sha256:"+strings.Repeat("ab", 32)), time.Unix(1_800_000_000, 0).UTC()
	ams := state.Node{Name: "ams", Site: "ams", Addr: netip.MustParseAddrPort("172.20.0.1:7400"), Version: state.VersionWithLevel("v1", state.LevelNAT)}
	public := ams
	public.Endpoints = []string{"203.0.113.7", "ams.example.org"}
	join := func(node string) state.Command {
		return state.UseToken{ID: "t", Hash: digest, Node: node, Key: digest, At: at, FeatureLevel: state.LevelNAT, Tunnelled: true}
	}
	writeRaft(os.Args[1], []state.Command{
		state.SetMesh{PodCIDR: pods, Backend: state.WireGuard}, state.RegisterNode{Node: ams}, state.RaiseFeatureLevel{Level: state.LevelNAT, NewMesh: true},
		state.SetMesh{PodCIDR: pods, Backend: state.WireGuard, NodeCIDR: nodes}, state.RegisterNode{Node: public},
		state.CreateToken{ID: "t", Hash: digest, Uses: 2, Created: at, Expires: at.Add(time.Hour)}, join("fra"),
	}, []state.Command{join("nyc"), state.SetNetwork{Network: state.Network{NodeCIDR: nodes}}})
}
