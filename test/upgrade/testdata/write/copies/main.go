// Command copies writes the Raft fixture of feature level 8 into the directory that is its argument. It is built together with
// history.go and must.go of ../stores.
package main

import (
	"encoding/json"
	"os"
	"time"

	"github.com/drover-mesh/drover/state"
)

func main() {
	all := founding()
	for i, c := range all[1:] {
		register := c.(state.RegisterNode)
		register.Node.Version = state.VersionWithLevel("v1", state.LevelCopies)
		all[i+1] = register
	}
	all = append(all, state.RaiseFeatureLevel{Level: state.LevelCopies, NewMesh: true}, state.Reign{Server: "ams", Term: 1})
	for _, name := range []string{"snap", "log", "rebooted", "removed"} {
		all = append(all, protected(name, map[bool]string{false: "ams", true: "nyc"}[name == "removed"])...)
	}
	all = append(all, lostInUpdate("snap")...)
	m := state.New()
	for _, c := range all {
		m.Apply(c)
	}
	files, left := m.View().CopiesAt("ams")[0].Name, m.View().CopiesAt("ams")[1].Name
	writeRaft(os.Args[1], append(all, state.ReportCopy{Name: left, Node: "ams", Bytes: 1}, state.DeleteCopy{Name: files}), append(lostInUpdate("log"),
		state.UseCopy{Name: left, Volume: "recovered"},
		state.StartOver{UID: "rebooted", Node: "ams", Epoch: 1, At: noon, SameFiles: true},
		state.ForgetNode{Name: "nyc", DeletePods: true, UseStandbys: true, At: noon},
	))
}

// protected creates an applied pod with a volume, and a standby on fra.
func protected(name, node string) []state.Command {
	manifest := json.RawMessage(`{"kind":"Pod"}`)
	return []state.Command{
		state.ChangeObjects{Put: []state.Object{{Kind: state.ObjectPod, Namespace: "default", Name: name, UID: name, Manifest: manifest, Created: noon}}},
		state.CreatePod{
			Name: name, UID: name, Node: node, Created: noon, Manifest: manifest, Object: state.ObjectVersion{UID: name, Generation: 1},
			Containers: []state.Container{{Name: "main", Layers: []state.Digest{digest("1")}}}, Needs: state.Needs{Volumes: []string{name}},
			Failover: state.FailoverStandby, Standby: &state.Standby{Every: time.Minute},
		},
		state.KeepStandby{UID: name, Epoch: 1, Owner: node, Node: "fra", Checkpoint: name, Taken: noon},
	}
}

func lostInUpdate(name string) []state.Command {
	return []state.Command{
		state.ReplacePod{Name: name, UID: name, Object: state.ObjectVersion{UID: name, Generation: 1}},
		state.FailoverUpdate{Pod: name, UID: name, From: "ams", Term: 1, At: noon},
	}
}
