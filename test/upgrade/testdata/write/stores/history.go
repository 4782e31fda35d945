package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"time"

	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
)

func writeRaft(out string, inSnapshot, inLog []state.Command) {
	view := must(quorum.WriteFixture(filepath.Join(out, "raft"), inSnapshot, inLog))
	var snapshot, indented bytes.Buffer
	check(view.Snapshot(&snapshot))
	check(json.Indent(&indented, snapshot.Bytes(), "", " "))
	check(os.WriteFile(filepath.Join(out, "state.json"), indented.Bytes(), 0o644))
	check(os.WriteFile(filepath.Join(out, "commands.jsonl"), everyField(inLog, inSnapshot), 0o644))
}

func digest(digit string) state.Digest { return state.Digest("sha256:" + strings.Repeat(digit, 64)) }

func node(name string, number int) state.Command {
	return state.RegisterNode{Node: state.Node{
		Name: name, Site: name + "-site", Arch: "amd64", Version: "v1", Enrols: number == 1, Server: number == 1,
		Addr: netip.MustParseAddrPort(fmt.Sprintf("10.77.%d.1:7400", number)), Gossip: netip.MustParseAddrPort(fmt.Sprintf("10.77.%d.1:7946", number)),
		Capacity: state.Resources{CPU: 64000, Memory: 64 << 30}, CRIU: "4.2.1", Kernel: "6.12.0", CPUFlags: []string{"avx2", "sse4_2"},
		Tunnels:    []state.Tunnel{{Generation: 1, Key: fmt.Sprint(number) + strings.Repeat("A", 42) + "=", Port: 51820}},
		Configured: map[string]string{"disk": "ssd"},
	}}
}

func founding() []state.Command {
	return []state.Command{
		state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16"), PodCIDR6: netip.MustParsePrefix("fd00:10:88::/64"), ID: "fixture-1", Backend: state.WireGuard},
		node("ams", 1), node("fra", 2), node("nyc", 3),
	}
}

// history returns commands of every kind but SetMesh, all of which succeed. Each name that they create begins with
// prefix, and a pod's UID, its volume and its move have the name of the pod.
func history(prefix string, term uint64) []state.Command {
	n := func(name string) string { return prefix + "-" + name }
	create := func(name string, failover state.FailoverPolicy) state.CreatePod {
		return state.CreatePod{
			Name: n(name), UID: n(name), Node: "ams", Created: noon, Manifest: json.RawMessage(`{"kind":"Pod"}`), Failover: failover,
			Containers: []state.Container{{Name: "main", Image: "redis:7", Layers: []state.Digest{digest("1")}, Config: json.RawMessage(`{"User":"redis"}`)}},
			Needs:      state.Needs{CPU: 250, Memory: 1 << 20, Selector: map[string]string{"disk": "ssd"}, Volumes: []string{n(name)}},
		}
	}
	reserve := func(name string) state.Command {
		return state.Reserve{Migration: n(name), Pod: n(name), Source: "ams", Target: "fra", Epoch: 1}
	}
	activate := func(name string) state.Command { return state.Activate{Migration: n(name), Node: "fra", Epoch: 2} }
	keep := func(checkpoint string, taken time.Time) state.Command {
		return state.KeepStandby{UID: n("standby"), Epoch: 1, Owner: "ams", Node: "fra", Checkpoint: checkpoint, Taken: taken, Paused: time.Millisecond}
	}
	used, revoked := strings.Repeat("a", 7)+prefix[:1], strings.Repeat("b", 7)+prefix[:1]
	stopped := create("stopped", "")
	stopped.Needs.HostPorts = []state.HostPort{{Port: 8000 + uint16(term), Protocol: state.TCP, To: 80}}
	stopped.Needs.Pinned = "it mounts a host path"
	stopped.Containers = append([]state.Container{{Name: "setup", Init: true, Image: "redis:7", Layers: []state.Digest{digest("1")}}}, stopped.Containers...)

	return []state.Command{
		state.Reign{Server: "ams", Term: term, Lease: 6 * time.Second},
		state.CreateToken{ID: used, Hash: digest("2"), Server: true, Node: n("joined"), Uses: 1, Created: noon, Expires: noon.Add(time.Hour)},
		state.UseToken{ID: used, Hash: digest("2"), Node: n("joined"), Key: digest(fmt.Sprint(term)), At: noon},
		state.CreateToken{ID: revoked, Hash: digest("3"), Uses: 5, Created: noon, Expires: noon.Add(time.Hour)},
		state.RevokeToken{ID: revoked, Reason: "no longer needed"},
		state.LabelNode{Name: "fra", Set: map[string]string{n("rack"): "r1"}},
		node(n("cordoned"), 3+int(term)), state.CordonNode{Name: n("cordoned"), Cordoned: true},
		node(n("removed"), 6+int(term)), state.ForgetNode{Name: n("removed"), At: noon},

		stopped, state.StopPod{Name: n("stopped"), UID: n("stopped"), Stopped: true},
		create("deleting", ""), state.MarkDeleting{Name: n("deleting"), UID: n("deleting")},
		create("deleted", ""), state.MarkDeleting{Name: n("deleted")}, state.DeletePod{Name: n("deleted"), UID: n("deleted")},
		state.DeleteVolume{Name: n("deleted"), Node: "ams"},
		create("moving", ""), reserve("moving"),
		create("moved", ""), reserve("moved"), activate("moved"), state.Complete{Migration: n("moved"), Node: "fra"},
		create("aborted", ""), reserve("aborted"), state.Abort{Migration: n("aborted"), Reason: "cancelled"},
		create("returned", ""), reserve("returned"), activate("returned"),
		state.Return{Migration: n("returned"), Node: "fra", Reason: "the restore failed", At: noon},
		create("failed-over", state.FailoverRestart),
		state.Failover{UID: n("failed-over"), Epoch: 1, From: "ams", To: "nyc", Term: term, At: noon, Reason: "ams is lost"},
		create("lost-moving", state.FailoverRestart), reserve("lost-moving"), activate("lost-moving"),
		state.AbortAndFailover{Migration: n("lost-moving"), UID: n("lost-moving"), Epoch: 2, From: "fra", To: "ams", Term: term, At: noon, Reason: "fra is lost"},
		create("restarted", state.FailoverRestart), state.StartOver{UID: n("restarted"), Node: "ams", Epoch: 1, At: noon, Reason: "its memory is lost"},
		create("restored", ""), state.StopPod{Name: n("restored"), UID: n("restored"), Stopped: true},
		state.RestorePod{UID: n("restored"), Epoch: 1, From: "ams", To: "fra", Checkpoint: "noon", Taken: noon, At: noon},
		create("standby", ""), state.Replicate{UID: n("standby"), Standby: &state.Standby{To: "fra", Every: 30 * time.Second}},
		keep("s1", noon), state.DropStandby{UID: n("standby"), Node: "fra", Checkpoint: "s1"}, keep("s2", noon.Add(time.Minute)),
	}
}

// everyField encodes one command of each kind with a value in every field, also in those that history leaves empty.
func everyField(lists ...[]state.Command) []byte {
	var lines []byte
	seen := map[state.Kind]bool{}
	for _, list := range lists {
		for _, c := range list {
			if !seen[c.Kind()] {
				seen[c.Kind()] = true
				v := reflect.New(reflect.TypeOf(c)).Elem()
				fill(v, "")
				lines = append(append(lines, must(state.Encode("c1", v.Interface().(state.Command)))...), '\n')
			}
		}
	}
	return lines
}
