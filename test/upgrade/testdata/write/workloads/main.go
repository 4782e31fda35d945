// Command workloads writes the Raft fixture of feature level 9 into the directory that is its argument. It is built together with
// history.go and must.go of ../stores.
package main

import (
	"encoding/json"
	"net/netip"
	"os"

	"github.com/drover-mesh/drover/state"
)

func main() {
	all := founding()
	for i, c := range all[1:] {
		register := c.(state.RegisterNode)
		register.Node.Version = state.VersionWithLevel("v1", state.LevelWorkloads)
		all[i+1] = register
	}
	all = append(all, state.RaiseFeatureLevel{Level: state.LevelWorkloads, NewMesh: true})
	writeRaft(os.Args[1], append(all, everything("snap", "10.88.9.1")...), everything("log", "10.88.9.2"))
}

func everything(prefix, address string) []state.Command {
	manifest := json.RawMessage(`{"metadata":{"labels":{"env":"dev"}}}`)
	put := func(kind state.ObjectKind, namespace, name string) state.Command {
		return state.ChangeObjects{Put: []state.Object{{Kind: kind, Namespace: namespace, Name: name, UID: name, Manifest: manifest, Created: noon}}}
	}
	containers := []state.Container{{Name: "main", Layers: []state.Digest{digest("1")}}}
	kept := state.Build{Name: "localhost/" + prefix + ":1", Arch: "amd64", Digest: digest("2"), Manifest: digest("3"), Node: "ams"}
	forgotten := state.Build{Name: kept.Name, Arch: "arm64", Digest: digest("4"), Node: "fra"}
	all := []state.Command{
		put(state.ObjectNamespace, prefix, prefix), put(state.ObjectBudget, prefix, "budget"),
		state.NameImage{Build: kept}, state.NameImage{Build: forgotten, IfUnset: true}, state.ForgetImage{Build: forgotten},
	}
	full, restored, serving := prefix+"-full", prefix+"-restored", prefix+"-serving"
	for _, name := range []string{full, restored, serving} {
		all = append(all, put(state.ObjectPod, "default", name), state.CreatePod{
			Name: name, UID: name, Node: "ams", Created: noon, Manifest: manifest, Containers: containers, Object: state.ObjectVersion{UID: name, Generation: 1},
		})
	}
	return append(append(all, sharing(prefix, containers)...),
		state.ReportReadiness{Node: "ams", Pods: []state.Readiness{{UID: serving, Epoch: 1, Ready: true}}},
		state.StopPod{Name: full, UID: full, Stopped: true, Reason: "it used too much disk", Epoch: 1},
		state.DisruptPod{Name: restored, UID: restored, WhileReady: []string{serving}},
		state.RestorePod{
			UID: restored, Epoch: 1, From: "ams", To: "ams", Checkpoint: "noon", Taken: noon, At: noon,
			Successor: &state.Successor{UID: prefix + "-next", Containers: containers, Addr: netip.MustParseAddr(address)},
		},
		state.MarkDeleting{Name: serving, UID: serving},
	)
}

// sharing leaves two pods on one claim, of which one has completed its move while the other wanted to go back.
func sharing(name string, containers []state.Container) []state.Command {
	pods := []string{name + "-holder", name + "-borrower"}
	all := []state.Command{
		state.ChangeObjects{Put: []state.Object{{Kind: state.ObjectClaim, Namespace: "default", Name: name, UID: name, Manifest: json.RawMessage(`{}`), Created: noon}}},
		state.CreateGroup{Group: name, Pods: pods},
	}
	var moves []state.Command
	for _, pod := range pods {
		all = append(all, state.CreatePod{
			Name: pod, UID: pod, Node: "ams", Created: noon, Manifest: json.RawMessage(`{}`), Containers: containers, Needs: state.Needs{Volumes: []string{name}},
		})
		moves = append(moves, state.Reserve{Migration: pod, Pod: pod, Source: "ams", Target: "fra", Group: name},
			state.AdvanceMember{Migration: pod, Node: "fra", Stage: state.MemberVerified})
	}
	return append(append(all, moves...), state.Return{Migration: pods[1], Node: "fra", Reason: "no restore"}, state.Complete{Migration: pods[0], Node: "fra"})
}
