// Command trust writes the Raft fixture of feature level 6 into the directory that is its argument. It is built together with
// history.go and must.go of ../stores.
package main

import (
	"os"
	"time"

	"github.com/drover-mesh/drover/state"
)

func main() {
	ams := node("ams", 1).(state.RegisterNode)
	ams.Node.Version = state.VersionWithLevel("v1", state.LevelTrust)
	first := []state.Command{
		founding()[0], ams, state.RaiseFeatureLevel{Level: state.LevelTrust, NewMesh: true}, state.SetTrust{Strict: true},
		state.RotateKey{Purpose: state.KeyGossip},
	}
	m := state.New()
	for _, c := range first {
		m.Apply(c)
	}
	step := m.View().Rotation(state.KeyGossip).Step
	writeRaft(os.Args[1], append(first, trustHistory("snap", "1")...), append(trustHistory("log", "2"),
		state.RevokeUser{User: "snap", Reason: "lost"},
		state.AdvanceRotation{Purpose: state.KeyGossip, Step: step, Old: digest("3"), New: digest("4")},
		state.ReportKeys{Node: "ams", Key: digest("5"), Purpose: state.KeyGossip, Step: step + 1},
	))
}

// trustHistory adds a user, a token of that user, and a permit.
func trustHistory(name, key string) []state.Command {
	expires := noon.Add(30 * time.Minute)
	return []state.Command{
		state.CreateUser{User: state.User{
			ID: "u-" + name, Name: name, Key: digest(key), Role: state.RoleAdmin, Namespaces: []string{"shop"}, Sites: []string{"ams"},
			Created: noon, Expires: expires, ByNode: "ams",
		}},
		state.CreateToken{ID: "t-" + name, Hash: digest(key), Uses: 1, Created: noon, Expires: expires, Maker: state.Maker{UserID: "u-" + name}},
		state.GrantPermit{At: noon, Permit: state.Permit{Action: state.PermitCreate, Pod: name, Node: "ams", Manifest: digest(key), Expires: expires}},
	}
}
