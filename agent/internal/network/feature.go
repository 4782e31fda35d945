package network

import (
	"context"

	"github.com/drover-mesh/drover/agent/internal/feature"
	"github.com/drover-mesh/drover/agent/internal/mesh"
	"github.com/drover-mesh/drover/agent/internal/mesh/offline"
	"github.com/drover-mesh/drover/agent/internal/network/bgp"
	"github.com/drover-mesh/drover/agent/internal/network/catalog"
	"github.com/drover-mesh/drover/agent/internal/network/echo"
	"github.com/drover-mesh/drover/agent/internal/network/flows"
	"github.com/drover-mesh/drover/agent/internal/network/nat"
	"github.com/drover-mesh/drover/agent/internal/network/neighbor"
	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/agent/internal/sys/conntrack"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/internal/traversal"
	"github.com/drover-mesh/drover/state/quorum"
)

// Feature holds what later features use.
type Feature struct {
	feature.Work
	Router  *routing.Router
	Packets *routing.Buffer
	Flows   *flows.Carrier
	BGP     *bgp.Speaker
	Paths   traversal.Reporter
	Catalog *catalog.Cache
	// Problems says which of Services, names and policies this node could not set up, and why.
	Problems func() []string
	// OnFlush adds what repairs another nftables table after a firewall's reload. Call it before the agent starts.
	OnFlush func(repair func())
	Close   func() error
}

// Host is what the network needs of the host and its pods.
type Host struct {
	Devices *routing.Devices
	Present func(uid string) bool                      // whether a host pod was created since the last boot
	Sandbox func(uid string) (netns string, err error) // see [routing.Hooks]
}

// New builds the router and what a node offers on top of its routes. It changes nothing on the host.
func New(env feature.Env, host Host, m mesh.Feature) (f Feature, err error) {
	tracked, err := conntrack.Open(0)
	if err != nil {
		return f, err
	}
	self, s := env.Node.Name, newStack(env, m)
	f.Catalog, f.Problems, f.OnFlush, f.Close = &s.catalog, s.allProblems, s.onFlush, tracked.Close
	f.Paths = host.Devices.Traversal
	hooks := routing.Hooks{Sandbox: host.Sandbox, BeforePod: s.beforePod, AfterFlush: s.restoreTables, NAT: nil}
	if d := host.Devices; d.Tunnels != nil {
		hooks.NAT = nat.New(nat.Config{Agent: env.Config, Router: d.Router, Tunnels: d.Tunnels, View: m.Quorum.View, CaughtUp: m.Reader.CaughtUp(), Log: env.LogFor("tunnel")})
		exchange := nat.Exchange{Keeper: hooks.NAT, Transport: m.Transport, Trusts: m.Trust.Trusts, Detached: func() bool { return m.Quorum.Lag() == quorum.Detached }}
		s.problems = append(s.problems, exchange.Problem)
		f.AtStart.Run(hooks.NAT.Run, exchange.Serve, exchange.Run)
	}
	f.Router = routing.NewRouter(host.Devices, hooks)
	f.Packets = &routing.Buffer{Node: env.Node, Driver: env.Driver, Router: f.Router, Tasks: env.Tasks, Transport: m.Transport, Log: env.Log}
	f.Flows = &flows.Carrier{Node: self, Router: f.Router, State: m.LastKnown, Table: tracked}
	announced := offline.Announced{Mesh: m.LastKnown, Present: host.Present}
	f.BGP = bgp.New(bgp.Config{
		BGP: env.Config.BGP, Node: self, RouterID: env.Config.Address.Addr(), ServesServices: s.servesServices.Load, State: announced, Log: env.LogFor("bgp"),
	})
	proxy := &neighbor.Proxy{
		Node: self, Interface: env.Config.Neighbors.Interface, LoadBalancerNodes: env.Config.Neighbors.LoadBalancerNodes,
		Members: m.Gossip.Members, ServesServices: s.servesServices.Load, State: announced, Log: env.LogFor("neighbor"),
	}

	f.WithState.Run(s.loops...)
	f.WithState.Run(f.BGP.Run, proxy.Run, f.Flows.Cleaner(env.Log).Run, func(ctx context.Context) { f.Router.Run(ctx, self, m.LastKnown, env.Log) })
	f.WithState.Run(func(ctx context.Context) {
		echo.Answer(ctx, task.LogOnce(env.Log.Warn, "could not answer probes on the overlay; moves from this node are refused meanwhile"))
	})
	if !env.Kubernetes {
		f.WithState.Run(f.Flows.Sweeper(env.Log).Run)
	}
	f.CaughtUp.First(func(ctx context.Context) { // before the moves of the previous agent are finished
		if err := f.Router.Apply(ctx, self, m.Quorum.View()); err != nil {
			env.Log.Error("setting routes", "err", err)
		}
	})
	if host.Devices.Tunnels != nil {
		f.CaughtUp.Run(func(ctx context.Context) { f.Router.AdvertiseTunnels(ctx, env.Config, m.Self(), m.Proposer) })
	}
	return f, nil
}
