package network

import (
	"context"
	"sync/atomic"

	"github.com/drover-mesh/drover/agent/internal/feature"
	"github.com/drover-mesh/drover/agent/internal/mesh"
	"github.com/drover-mesh/drover/agent/internal/network/catalog"
	"github.com/drover-mesh/drover/agent/internal/network/dns"
	"github.com/drover-mesh/drover/agent/internal/network/policy"
	"github.com/drover-mesh/drover/agent/internal/network/service"
	"github.com/drover-mesh/drover/agent/internal/podconfig"
	"github.com/drover-mesh/drover/agent/internal/sys/nft"
	"github.com/drover-mesh/drover/state"
)

// stack is a plain host's Services, names and NetworkPolicy.
type stack struct {
	loops     []func(context.Context)
	tables    []func(context.Context) error // each repairs an nftables table
	problems  []func() string
	beforePod func(context.Context, state.Pod) error

	catalog        catalog.Cache // shared by the parts
	servesServices atomic.Bool
}

// newStack returns an empty stack on a Kubernetes node, whose cluster's own DNS, Services and policy stay in charge.
func newStack(env feature.Env, m mesh.Feature) *stack {
	s := &stack{}
	if env.Kubernetes {
		return s
	}
	s.servesServices.Store(true) // the previous agent's table works on
	services := service.New(service.Config{
		Node: env.Node.Name, State: m.LastKnown, Catalog: &s.catalog, Members: m.Gossip.Members, Lost: m.Gossip.Lost, RTT: m.Gossip.RTT, Log: env.Log,
		Applied: func(err error) { s.servicesApplied(err, hasServiceTable) },
	})
	live := func(v state.View) catalog.Catalog { return s.catalog.Live(v, m.Gossip.Lost) }
	resolver := &dns.Keeper{RunDir: env.Node.RunDir, Detach: env.Detach, State: m.LastKnown, Catalog: live, Lost: m.Gossip.Lost, Log: env.Log}
	nameservers := podconfig.Nameservers()
	policies := policy.New(policy.Config{Node: env.Node.Name, State: m.LastKnown, Catalog: &s.catalog, Resolvers: nameservers[:], Log: env.Log})
	s.loops = append(s.loops, services.Run, resolver.Run, policies.Run)
	s.tables = append(s.tables, services.Check, policies.Check)
	s.problems = append(s.problems, services.Problem, resolver.Problem, policies.Problem)
	s.beforePod = policies.BeforePod
	return s
}

func (s *stack) allProblems() (all []string) {
	for _, problem := range s.problems {
		if p := problem(); p != "" {
			all = append(all, p)
		}
	}
	return all
}

// servicesApplied keeps a node that can't install its table from attracting the traffic of Services. An outdated table still
// counts, because sending its connections to another node would break them.
func (s *stack) servicesApplied(err error, hasTable func() bool) {
	s.servesServices.Store(err == nil || hasTable())
}

func hasServiceTable() bool {
	exists, err := nft.Exists(0, service.Table)
	return exists && err == nil
}

func (s *stack) restoreTables(ctx context.Context) {
	for _, check := range s.tables {
		_ = check(ctx) // the table's own loop retries, and logs the error
	}
}

func (s *stack) onFlush(repair func()) {
	s.tables = append(s.tables, func(context.Context) error { repair(); return nil })
}
