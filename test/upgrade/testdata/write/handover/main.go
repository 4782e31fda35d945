// Command handover writes the Raft fixture of feature level 12 into the directory that is its argument. It is built together with
// history.go and must.go of ../stores.
package main

import (
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/state"
)

func main() {
	layer := state.Digest("sha256:" + strings.Repeat("ab", 32))
	node := func(name string) state.Command {
		return state.RegisterNode{Node: state.Node{Name: name, Site: name, Version: state.VersionWithLevel("v1", state.LevelHandover)}}
	}
	armed := func(name string, then ...state.Command) []state.Command {
		return append([]state.Command{
			state.CreatePod{Name: name, UID: name, Node: "ams", Manifest: []byte("{}"), Containers: []state.Container{{Name: "main", Layers: []state.Digest{layer}}}},
			state.Reserve{Migration: name, Pod: name, Source: "ams", Target: "fra", Armable: true}, state.Arm{Migration: name, Node: "fra"},
		}, then...)
	}
	moves := func(where string) []state.Command {
		return slices.Concat(
			armed(where+"-recalled", state.Abort{Migration: where + "-recalled", Node: "ams", Reason: "cancelled"}),
			armed(where+"-aborted", state.Abort{Migration: where + "-aborted", Node: "fra", Promise: true, Reason: "cancelled"}),
			armed(where+"-disarmed", state.Disarm{Migration: where + "-disarmed", Node: "fra", At: time.Unix(1_800_000_000, 0).UTC(), Reason: "rebooted"}))
	}
	writeRaft(os.Args[1], append([]state.Command{
		state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")}, node("ams"), node("fra"), state.RaiseFeatureLevel{Level: state.LevelHandover, NewMesh: true},
	}, moves("snapshot")...), moves("log"))
}
