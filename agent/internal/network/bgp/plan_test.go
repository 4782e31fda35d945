package bgp

import (
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
)

// The steps of a move of the pod in [agenttest.DualStack].
var (
	reserve  = state.Reserve{Migration: "m", Pod: "redis", Source: "ams", Target: "fra"}
	activate = state.Activate{Migration: "m", Node: "fra", Epoch: 2}
	complete = state.Complete{Migration: "m", Node: "fra"}
	remove   = state.DeletePod{Name: "redis", UID: "u1"}
)

func TestRoutesDuringAMove(t *testing.T) {
	const none = backup + 1
	type step struct {
		command        state.Command // nil lets linger pass
		source, target rank
	}
	reserved, activated := step{reserve, ownerAt(1), backup}, step{activate, backup, ownerAt(2)}
	for name, steps := range map[string][]step{
		"done":     {{nil, ownerAt(1), none}, reserved, activated, {complete, backup, ownerAt(2)}, {nil, none, ownerAt(2)}},
		"slow":     {reserved, activated, {nil, backup, ownerAt(2)}, {complete, none, ownerAt(2)}},
		"aborted":  {reserved, {state.Abort{Migration: "m", Reason: "no"}, ownerAt(1), none}},
		"returned": {reserved, activated, {state.Return{Migration: "m", Node: "fra", Reason: "no"}, ownerAt(3), backup}, {nil, ownerAt(3), none}},
		"removed":  {reserved, activated, {complete, backup, ownerAt(2)}, {remove, none, none}},
	} {
		t.Run(name, func(t *testing.T) {
			mesh, pod := agenttest.DualStack(t)
			at := func(node string) *planner { return newPlanner(Config{Node: node, BGP: configs.Default().BGP}) }
			source, target, other, now := at("ams"), at("fra"), at("nyc"), time.Unix(1, 0)
			for i, s := range steps {
				if s.command == nil {
					now = now.Add(linger)
				} else {
					mesh.Commit(t, s.command)
				}
				for p, rank := range map[*planner]rank{source: s.source, target: s.target, other: none} {
					want := routes{}
					if rank != none {
						want = routes{netip.PrefixFrom(pod.Addr, 32): rank, netip.PrefixFrom(pod.Addr6, 128): rank}
					}
					require.Equal(t, want, p.plan(mesh.View(), now), "%s at step %d", p.node, i)
				}
			}
		})
	}
}

func TestAnnouncesOnlyWhatIsConfiguredAndServed(t *testing.T) {
	prefix := netip.MustParsePrefix
	mesh, _ := agenttest.DualStack(t)
	mesh.Commit(t, state.RaiseFeatureLevel{Level: state.LevelNetwork})
	network := mesh.View().Network()
	network.LoadBalancerPool = []netip.Prefix{prefix("203.0.113.7/32")}
	mesh.Commit(t, state.SetNetwork{Network: network})
	for name, spec := range map[string]string{
		"web": `{"type":"LoadBalancer","clusterIP":"10.87.0.9","ports":[{"port":80}]}`, "headless": `{"clusterIP":"None"}`,
	} {
		service := state.Object{Kind: state.ObjectService, Namespace: "default", Name: name, UID: name, Manifest: []byte(`{"spec":` + spec + `}`)}
		mesh.Commit(t, state.ChangeObjects{Put: []state.Object{service}})
	}
	plan := func(unserved bool, announce ...configs.Announcement) routes {
		return newPlanner(Config{Node: "ams", ServesServices: func() bool { return !unserved }, BGP: configs.BGP{Announce: announce}}).plan(mesh.View(), time.Unix(1, 0))
	}
	assert.Equal(t, routes{prefix("10.87.0.9/32"): anycast}, plan(false, configs.AnnounceClusterIPs))
	assert.Equal(t, routes{prefix("203.0.113.7/32"): anycast}, plan(false, configs.AnnounceLoadBalancers))
	assert.Equal(t, routes{prefix("10.88.0.0/16"): anycast, prefix("fd00:88::/64"): anycast}, plan(false, configs.AnnouncePodCIDR))
	assert.Equal(t, plan(false, configs.AnnouncePods), plan(true, configs.Default().BGP.Announce...), "the node serves no Services")
}
