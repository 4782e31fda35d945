// Command levels writes the Raft fixture of feature levels 1 to 3 into the directory that is its argument. It is built together
// with history.go and must.go of ../stores.
package main

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"os"

	"github.com/drover-mesh/drover/state"
)

const level = state.LevelKubernetes

func main() {
	first := []state.Command{founding()[0], upgradedNode("ams", 1), state.RaiseFeatureLevel{Level: level}}
	writeRaft(os.Args[1], append(first, kubernetesHistory("snap", 1)...), kubernetesHistory("log", 2))
}

func upgradedNode(name string, number int) state.Command {
	c := node(name, number).(state.RegisterNode)
	c.Node.Version = state.VersionWithLevel(c.Node.Version, level)
	return c
}

// kubernetesHistory joins two clusters and moves a pod between them. Each name that it creates begins with prefix.
func kubernetesHistory(prefix string, number int) []state.Command {
	east, west, pod := prefix+"-east", prefix+"-west", prefix+"-web"
	join := func(name string, network int) state.Command {
		return state.JoinCluster{Node: name, Kubernetes: state.KubernetesNode{
			Cluster: name, ClusterUID: name + "-uid", Name: "worker",
			ClusterCIDRs: []netip.Prefix{netip.MustParsePrefix(fmt.Sprintf("10.%d.0.0/16", network))},
			PodCIDRs:     []netip.Prefix{netip.MustParsePrefix(fmt.Sprintf("10.%d.1.0/24", network))},
			APIService:   netip.MustParseAddrPort("10.96.0.1:443"),
			APIEndpoints: []netip.AddrPort{netip.MustParseAddrPort("10.77.0.1:6443")},
		}}
	}
	token := "aaaaaaa" + prefix[:1]
	return []state.Command{
		state.RaiseFeatureLevel{Level: level},
		state.CreateToken{ID: token, Hash: digest("2"), Uses: 1, Created: noon, Expires: noon.AddDate(0, 0, 1)},
		state.UseToken{ID: token, Hash: digest("2"), Node: east, Key: digest(fmt.Sprint(number)), At: noon, FeatureLevel: level},
		upgradedNode(east, 2*number), join(east, 200+number),
		upgradedNode(west, 2*number+1), join(west, 210+number),
		state.AdoptPod{
			Name: pod, UID: pod, Node: east, Created: noon, Manifest: json.RawMessage(`{"kind":"Pod"}`),
			Containers: []state.Container{{Name: "main", Image: "redis:7"}}, Addr: netip.MustParseAddr(fmt.Sprintf("10.%d.1.5", 200+number)),
			Kubernetes: state.KubernetesPod{Namespace: "shop", Name: "web", Clusters: []string{east}},
		},
		state.Reserve{Migration: pod, Pod: pod, Source: east, Target: west, Epoch: 1},
		state.RecordWarnings{Migration: pod, Warnings: "inode numbers change"},
		state.Activate{Migration: pod, Node: west, Epoch: 2},
		state.Complete{Migration: pod, Node: west},
		state.DescribePod{UID: pod, Epoch: 2, Kubernetes: state.KubernetesPod{
			Namespace: "shop", Name: "web-moved", Clusters: []string{east, west}, Unready: true,
		}},
	}
}
