package policy

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync/atomic"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/network/catalog"
	"github.com/drover-mesh/drover/agent/internal/network/follow"
	"github.com/drover-mesh/drover/agent/internal/sys/nft"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
)

// Config configures an [Enforcer].
type Config struct {
	Node      string
	State     follow.State
	Catalog   *catalog.Cache
	Resolvers []netip.Addr // pods may always ask them for names
	NetNS     int          // the descriptor of the host's network namespace, or 0 for the current one
	Log       *slog.Logger
}

// An Enforcer keeps a node's table in line with the committed state.
type Enforcer struct {
	follow.Loop[plan]
	cfg       Config
	stamp     nft.Stamp            // used only by the loop
	installed atomic.Pointer[plan] // nil after a failure
}

// plan is the part of the state that a node's table depends on. It is zero without policies.
type plan struct {
	policies   []state.Object
	pods       []catalog.Pod
	namespaces map[string]labels.Set
	networks   []netip.Prefix // of pods
	hosts      []netip.Addr   // of the nodes that enforce policies
	resolvers  []netip.Addr
	local      []netip.Addr          // of the pods that this node owns, or is moving away
	arriving   map[string]netip.Addr // by pod UID: the source of a move to this node
}

// New returns an Enforcer. It changes nothing on the host yet.
func New(c Config) *Enforcer {
	e := &Enforcer{cfg: c}
	var last cluster.Memo[plan]
	e.Loop = follow.Loop[plan]{
		Name: "NetworkPolicies", State: c.State, Log: c.Log, Plan: func(v state.View) plan { return last.Of(v, e.plan) }, Apply: e.apply,
		Intact: func(plan) bool { return e.stamp.Matches(c.NetNS, Table) },
	}
	return e
}

func policiesOf(v state.View) []state.Object {
	if v.FeatureLevel() < state.LevelNetwork {
		return nil
	}
	return v.Objects(state.ObjectNetworkPolicy)
}

func (e *Enforcer) plan(v state.View) plan {
	p := plan{policies: policiesOf(v), networks: []netip.Prefix{v.PodCIDR()}, resolvers: e.cfg.Resolvers, arriving: arrivingAt(e.cfg.Node, v)}
	if len(p.policies) == 0 {
		return plan{}
	}
	if v.PodCIDR6().IsValid() {
		p.networks = append(p.networks, v.PodCIDR6())
	}
	for _, n := range v.Nodes() {
		for _, network := range p.networks {
			if n.Kubernetes == nil {
				p.hosts = append(p.hosts, route.NodeAddr(network.Addr(), n.Addr.Addr()))
			}
		}
	}
	leaving := map[string]bool{}
	for _, m := range v.OpenMigrations() {
		leaving[m.UID] = m.Source == e.cfg.Node
	}
	for _, pod := range e.cfg.Catalog.Of(v).Pods {
		if pod.Node == e.cfg.Node || leaving[pod.UID] {
			p.local = append(p.local, pod.Addrs...)
		}
		pod.Node, pod.Ready, pod.Serving = "", false, false // so that their changes do not rewrite the table
		p.pods = append(p.pods, pod)
	}
	p.namespaces = namespacesOf(v, p.pods)
	return p
}

func namespacesOf(v state.View, pods []catalog.Pod) map[string]labels.Set {
	all := map[string]labels.Set{}
	for _, pod := range pods {
		if all[pod.Namespace] == nil {
			all[pod.Namespace] = v.NamespaceLabels(pod.Namespace)
		}
	}
	return all
}

func arrivingAt(node string, v state.View) map[string]netip.Addr {
	sources := map[string]netip.Addr{}
	for _, m := range v.OpenMigrations() {
		if source, ok := v.Node(m.Source); ok && m.Target == node && m.Phase == state.Reserved {
			sources[m.UID] = source.Addr.Addr()
		}
	}
	return sources
}

func (e *Enforcer) apply(_ context.Context, p plan) (err error) {
	if e.stamp, err = install(e.cfg.NetNS, p); err != nil {
		e.installed.Store(nil)
		return fmt.Errorf("writing the nftables table %s, which needs the modules nft_ct and nft_fib_inet: %w", Table, err)
	}
	e.installed.Store(&p)
	return nil
}

// BeforePod returns once the policies are in force for a pod that is about to start or arrive. After an error the pod must not run.
// Later calls for the same move happen while the pod is frozen, and do not wait for other changes of the table.
func (e *Enforcer) BeforePod(ctx context.Context, pod state.Pod) error {
	v, installed := e.State.View(), e.installed.Load()
	if len(policiesOf(v)) == 0 {
		return nil
	}
	if current, _ := v.PodByUID(pod.UID); current.Migration != "" && installed != nil {
		source, reserved := arrivingAt(e.cfg.Node, v)[pod.UID]
		known := slices.ContainsFunc(installed.pods, func(p catalog.Pod) bool { return p.UID == pod.UID })
		if known && (!reserved || installed.arriving[pod.UID] == source) {
			return nil
		}
	}
	if err := e.Check(ctx); err != nil {
		return fmt.Errorf("pod %s must not run without the NetworkPolicies: %w", pod.Name, err)
	}
	return nil
}
