// Command network writes the Raft fixture of feature level 5 into the directory that is its argument. It is built together with
// history.go and must.go of ../stores.
package main

import (
	"net/netip"
	"os"

	"github.com/drover-mesh/drover/state"
)

func main() {
	ams := node("ams", 1).(state.RegisterNode)
	ams.Node.Version = state.VersionWithLevel("v1", state.LevelNetwork)
	first := []state.Command{founding()[0], ams, state.RaiseFeatureLevel{Level: state.LevelNetwork, NewMesh: true}}
	writeRaft(os.Args[1], append(first, networkHistory("snap", "192.0.2.0/32")...), networkHistory("log", "192.0.2.0/31"))
}

// networkHistory sets the pool, and adds a ready pod and two Services. The pool is too small, so one stays pending.
func networkHistory(name, pool string) []state.Command {
	var services state.ChangeObjects
	for _, service := range []string{"a", "b"} {
		services.Put = append(services.Put, state.Object{
			Kind: state.ObjectService, Namespace: name, Name: service, UID: name + service, Created: noon,
			Manifest: []byte(`{"spec":{"type":"LoadBalancer","ports":[{"port":80},{"port":53,"protocol":"UDP"}]}}`),
		})
	}
	return []state.Command{
		state.SetNetwork{Network: state.Network{
			ServiceCIDR: netip.MustParsePrefix("10.96.0.0/12"), LoadBalancerPool: []netip.Prefix{netip.MustParsePrefix(pool)},
			Egress: true, NoMasquerade: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")},
		}},
		services,
		state.CreatePod{
			Name: name, UID: name, Node: "ams", Created: noon, Manifest: []byte(`{}`),
			Containers: []state.Container{{Name: "main", Image: "redis:7", Layers: []state.Digest{digest("1")}}},
		},
		state.ReportReadiness{Node: "ams", Pods: []state.Readiness{{UID: name, Epoch: 1, Ready: true}}},
	}
}
