// Command operations writes the Raft fixture of feature level 13 into the directory that is its argument. It is built together with
// history.go and must.go of ../stores.
package main

import (
	"net/netip"
	"os"
	"time"

	"github.com/drover-mesh/drover/state"
)

func main() {
	changes := func(namespace string) []state.Command {
		object := func(kind state.ObjectKind, name string, owner state.Object) state.Object {
			manifest := `{"metadata":{"name":"web"},"spec":{"template":{"spec":{"containers":[{"image":"web:1","name":"main"}]}}}}`
			return state.Object{Kind: kind, Namespace: namespace, Name: name, UID: namespace + "-" + name, Owner: owner.Key(), Manifest: []byte(manifest)}
		}
		web, cron := object(state.ObjectDeployment, "web", state.Object{}), object(state.ObjectCronJob, "backup", state.Object{})
		run := func(job string, last, due time.Time) state.Command {
			return state.ChangeObjects{Put: []state.Object{object(state.ObjectJob, job, cron)}, Status: []state.StatusChange{
				{Key: cron.Key(), UID: cron.UID, LastRun: last, Status: state.ObjectStatus{ObservedGeneration: 1, Started: due, Finished: due}},
			}}
		}
		first := time.Unix(1_800_000_000, 0).UTC()
		return []state.Command{
			state.ChangeObjects{Put: []state.Object{web, cron, object(state.ObjectRevision, state.RevisionKey(web, 7).Name, web)}},
			run("backup-1", time.Time{}, first), run("backup-2", first, first.Add(time.Hour)),
			state.ImportVolume{Volume: "data." + namespace, Node: "ams", Copy: "import-" + namespace},
		}
	}
	writeRaft(os.Args[1], append([]state.Command{
		state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")},
		state.RegisterNode{Node: state.Node{Name: "ams", Site: "ams", Version: state.VersionWithLevel("v1", state.LevelOperations)}},
		state.RaiseFeatureLevel{Level: state.LevelOperations, NewMesh: true},
	}, changes("snapshot")...), changes("log"))
}
