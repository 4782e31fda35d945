package network

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/drover-mesh/drover/agent/gossip"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/network/bgp"
	"github.com/drover-mesh/drover/agent/internal/network/catalog"
	"github.com/drover-mesh/drover/agent/internal/network/dns"
	"github.com/drover-mesh/drover/agent/internal/network/flows"
	"github.com/drover-mesh/drover/agent/internal/network/follow"
	"github.com/drover-mesh/drover/agent/internal/network/neighbor"
	"github.com/drover-mesh/drover/agent/internal/network/policy"
	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/agent/internal/network/service"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/podconfig"
	"github.com/drover-mesh/drover/agent/internal/sys/nft"
	"github.com/drover-mesh/drover/configs"
)

// Config is what the parts are built from.
type Config struct {
	Agent configs.Config
	Node  *node.Node
	// Kubernetes is set on a node of a cluster, whose own DNS, Services and policy stay in charge.
	Kubernetes bool
	State      cluster.State
	Announced  follow.State // the part of State whose addresses this node may attract
	Router     *routing.Router
	Flows      *flows.Carrier
	Members    *gossip.Mesh
	Detach     []string // the command prefix that runs a program where it outlives the agent
	Log        *slog.Logger
}

// A table is a part that keeps an nftables table.
type table interface {
	Run(context.Context)
	Check(context.Context) error
}

// Stack holds a node's parts.
type Stack struct {
	BGP *bgp.Speaker

	tables   []table
	others   []func(context.Context)
	problems []func() string

	catalog        catalog.Cache // shared by the parts
	servesServices atomic.Bool
}

// New builds the parts and hooks them into the router. It changes nothing on the host.
func New(c Config) *Stack {
	s := &Stack{}
	if !c.Kubernetes {
		s.addHostParts(c)
	}
	s.BGP = bgp.New(bgp.Config{
		BGP: c.Agent.BGP, Node: c.Node.Name, RouterID: c.Agent.Address.Addr(), ServesServices: s.servesServices.Load, State: c.Announced, Log: c.Log.With("part", "bgp"),
	})
	proxy := &neighbor.Proxy{
		Node: c.Node.Name, Interface: c.Agent.Neighbors.Interface, LoadBalancerNodes: c.Agent.Neighbors.LoadBalancerNodes,
		Members: c.Members.Members, ServesServices: s.servesServices.Load, State: c.Announced, Log: c.Log.With("part", "neighbor"),
	}
	s.others = append(s.others, s.BGP.Run, proxy.Run, c.Flows.Cleaner(c.Log).Run)
	c.Router.AfterFlush = s.restoreTables
	return s
}

// addHostParts adds the parts that only plain hosts have.
func (s *Stack) addHostParts(c Config) {
	services := service.New(service.Config{
		Node: c.Node.Name, State: c.State, Catalog: &s.catalog, Members: c.Members.Members, RTT: c.Members.RTT, Log: c.Log,
	})
	s.watchServices(services, func() bool {
		exists, err := nft.Exists(0, service.Table)
		return exists && err == nil
	})
	s.tables = append(s.tables, services)
	resolver := &dns.Keeper{RunDir: c.Node.RunDir, Detach: c.Detach, State: c.State, Catalog: s.catalog.Of, Log: c.Log}
	s.others = append(s.others, resolver.Run, c.Flows.Sweeper(c.Log).Run)
	nameservers := podconfig.Nameservers()
	policies := policy.New(policy.Config{Node: c.Node.Name, State: c.State, Catalog: &s.catalog, Resolvers: nameservers[:], Log: c.Log})
	s.tables, c.Router.BeforePod = append(s.tables, policies), policies.BeforePod
	s.problems = append(s.problems, services.Problem, resolver.Problem, policies.Problem)
}

// Problems says which of Services, names and policies this node could not set up, and why.
func (s *Stack) Problems() (all []string) {
	for _, problem := range s.problems {
		if p := problem(); p != "" {
			all = append(all, p)
		}
	}
	return all
}

// watchServices keeps a node that can't install its table from attracting the traffic of Services. An outdated table still
// counts, because sending its connections to another node would break them.
func (s *Stack) watchServices(loop *follow.Loop[service.Plan], hasTable func() bool) {
	s.servesServices.Store(true) // the previous agent's table works on
	apply := loop.Apply
	loop.Apply = func(ctx context.Context, p service.Plan) error {
		err := apply(ctx, p)
		s.servesServices.Store(err == nil || hasTable())
		return err
	}
}

func (s *Stack) restoreTables(ctx context.Context) {
	for _, t := range s.tables {
		_ = t.Check(ctx) // the table's own loop retries, and logs the error
	}
}

// Run runs all parts until ctx ends. The agent must have caught up with the committed state, or work from its saved one.
func (s *Stack) Run(ctx context.Context) {
	var running sync.WaitGroup
	for _, t := range s.tables {
		running.Go(func() { t.Run(ctx) })
	}
	for _, run := range s.others {
		running.Go(func() { run(ctx) })
	}
	running.Wait()
}
