// Command objects writes the Raft fixture of feature level 4 into the directory that is its argument. It is built together with
// history.go and must.go of ../stores.
package main

import (
	"encoding/json"
	"os"
	"reflect"

	"github.com/drover-mesh/drover/state"
)

func main() {
	ams := node("ams", 1).(state.RegisterNode)
	ams.Node.Version = state.VersionWithLevel("v1", state.LevelObjects)
	first := []state.Command{founding()[0], ams, state.RaiseFeatureLevel{Level: state.LevelObjects}}
	writeRaft(os.Args[1], append(first, objectHistory("snap")...), objectHistory("log"))
}

// objectHistory leaves three pods in a namespace: one runs, one is halfway through its replacement, and one is deleted.
func objectHistory(namespace string) []state.Command {
	manifest := json.RawMessage(`{"metadata":{"namespace":"` + namespace + `"}}`)
	owner := state.Object{Kind: state.ObjectDaemonSet, Namespace: namespace, Name: "web", UID: namespace, Manifest: manifest, Created: noon}
	status := state.StatusChange{Key: owner.Key(), UID: owner.UID}
	fill(reflect.ValueOf(&status.Status).Elem(), "")
	commands := []state.Command{
		state.TaintNode{Name: "ams", Set: []state.Taint{{Key: namespace, Value: "yes", Effect: state.NoSchedule}}},
		state.ChangeObjects{Put: []state.Object{owner}, Status: []state.StatusChange{status}},
	}
	for _, name := range []string{"running", "replaced", "deleted"} {
		pod := state.QualifiedName(namespace, name)
		o := state.Object{Kind: state.ObjectPod, Namespace: namespace, Name: name, UID: pod, Manifest: manifest, Owner: owner.Key(), Created: noon}
		create := state.CreatePod{
			Name: pod, UID: pod, Node: "ams", Created: noon, Manifest: manifest, Object: state.ObjectVersion{UID: pod, Generation: 1},
			Containers: []state.Container{{Name: "main", Image: "redis:7", Layers: []state.Digest{digest("1")}}},
		}
		fill(reflect.ValueOf(&create.Needs.Placement).Elem(), "")
		commands = append(commands, state.ChangeObjects{Put: []state.Object{o}}, create)
		switch name {
		case "running":
			commands = append(commands, state.UpdatePod{Name: pod, UID: pod, Object: create.Object, Manifest: manifest})
		case "replaced":
			commands = append(commands, state.ReplacePod{Name: pod, UID: pod, Object: create.Object}, state.DeletePod{Name: pod, UID: pod})
		case "deleted":
			commands = append(commands, state.ChangeObjects{Delete: []state.ObjectRef{{Key: o.Key()}}}, state.DeletePod{Name: pod, UID: pod})
		}
	}
	return commands
}
