// Command sleep writes the Raft fixture of feature level 14 into the directory that is its argument. It is built together with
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
		return state.RegisterNode{Node: state.Node{Name: name, Site: name, Version: state.VersionWithLevel("v1", state.LevelSleep)}}
	}
	wanted := func(name string, then ...state.Command) []state.Command {
		return append([]state.Command{
			state.CreatePod{Name: name, UID: name, Node: "ams", Manifest: []byte("{}"), Containers: []state.Container{{Name: "main", Layers: []state.Digest{layer}}}},
			state.ReportSleep{Node: "ams", UID: name, Epoch: 1, Sleep: &state.Sleep{Since: time.Unix(1_800_000_000, 0).UTC(), Lends: true, NeedsRoom: true}},
		}, then...)
	}
	pods := func(where string) []state.Command {
		moved := where + "-moved"
		return slices.Concat(wanted(where+"-waiting"),
			wanted(moved, state.Reserve{Migration: moved, Pod: moved, Source: "ams", Target: "fra"}, state.Activate{Migration: moved, Node: "fra", Epoch: 2}))
	}
	writeRaft(os.Args[1], append([]state.Command{
		state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")}, node("ams"), node("fra"), state.RaiseFeatureLevel{Level: state.LevelSleep, NewMesh: true},
	}, pods("snapshot")...), pods("log"))
}
