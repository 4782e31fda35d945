// Command placement writes the Raft fixture of feature level 7 into the directory that is its argument. It is built together with
// history.go and must.go of ../stores.
package main

import (
	"encoding/json"
	"os"

	"github.com/drover-mesh/drover/state"
)

func main() {
	first := founding()
	for i, c := range first[1:] {
		register := c.(state.RegisterNode)
		register.Node.Version = state.VersionWithLevel("v1", state.LevelPlacement)
		first[i+1] = register
	}
	first = append(first, state.RaiseFeatureLevel{Level: state.LevelPlacement, NewMesh: true})
	writeRaft(os.Args[1], append(first, placementHistory("snap")...), append(placementHistory("log"),
		state.AdvanceMember{Migration: "snap-db", Node: "fra", Stage: state.MemberVerified},
		state.AbortGroup{Group: "log", Reason: "cancelled"},
		state.Abort{Migration: "log-db", Group: "log", Reason: "cancelled"},
		state.EndColdMove{ID: "snap", Commit: true},
		state.ForgetColdMove{ID: "snap", Node: "ams"},
	))
}

// placementHistory leaves an undecided group, an open cold move, a record of rebalancing, and an alarm with its effects.
func placementHistory(name string) (commands []state.Command) {
	web, db, job := name+"-web", name+"-db", name+"-job"
	for _, pod := range []string{web, db, job} {
		commands = append(commands, state.CreatePod{
			Name: pod, UID: pod, Node: "ams", Created: noon, Manifest: json.RawMessage(`{"kind":"Pod"}`), Needs: state.Needs{Volumes: []string{pod}},
			Containers: []state.Container{{Name: "main", Layers: []state.Digest{digest("1")}}},
		})
	}
	return append(commands,
		state.CreateGroup{Group: name, Pods: []string{web, db}},
		state.Reserve{Migration: web, Pod: web, Source: "ams", Target: "fra", Group: name},
		state.Reserve{Migration: db, Pod: db, Source: "ams", Target: "fra", Group: name},
		state.AdvanceMember{Migration: web, Node: "fra", Stage: state.MemberVerified},
		state.BeginColdMove{ID: name, Source: "ams", Target: "fra", UID: job, Epoch: 1},
		state.RecordRebalance{Moves: []state.RebalancedMove{{Pod: web, UID: web, From: "ams", To: "fra", At: noon, Bytes: 1 << 20, Failed: true}}},
		state.SetAlarm{Node: "nyc", Alarm: state.Alarm{
			Source: state.FromSignal, Name: name, Message: "on battery", Since: noon, Expected: noon, Urgent: true, Suspects: []string{job},
		}},
		state.Evacuate{Node: "nyc"},
		state.Protect{UID: job},
	)
}
