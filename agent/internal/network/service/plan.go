package service

import (
	"math"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/gossip"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/network/catalog"
	"github.com/drover-mesh/drover/state"
)

// unmeasured is the distance of a node whose round trip is not known.
const unmeasured = time.Duration(math.MaxInt64 / 2)

// tolerance is how much a round trip may differ from d and still count as equal.
func tolerance(d time.Duration) time.Duration { return max(d/4, 2*time.Millisecond) }

// planner chooses endpoints for one node.
type planner struct {
	Config
	distance map[string]time.Duration
	dead     map[string]bool
	level    state.FeatureLevel
	hosts    cluster.Memo[[]state.Node]
	last     cluster.Memo[Plan]
}

func (p *planner) plan(v state.View) Plan {
	hosts := p.hosts.Of(v, func(v state.View) []state.Node {
		return slices.DeleteFunc(v.Nodes(), func(n state.Node) bool { return n.Kubernetes != nil })
	})
	p.level = v.FeatureLevel()
	p.observe(hosts)
	return p.last.With(v, []any{p.distance, p.dead}, func(v state.View) Plan { return p.build(v, hosts) })
}

func (p *planner) build(v state.View, hosts []state.Node) Plan {
	self, registered := v.Node(p.Node)
	ranges := catalog.Ranges(v)
	if !registered || len(ranges) == 0 {
		return Plan{}
	}
	plan := Plan{layout: layout{self.Addr.Addr(), v.PodCIDR(), ranges}, frontends: map[frontend]backends{}}
	for _, n := range hosts {
		plan.nodes = append(plan.nodes, n.Addr.Addr())
	}
	for _, s := range p.Catalog.Of(v).Services {
		if s.ClusterIP.IsValid() {
			for _, port := range s.Ports {
				p.add(plan.frontends, s, port)
			}
		}
	}
	return plan
}

// observe reads liveness and round trips. A distance ignores changes within its tolerance, so that jitter moves no traffic.
func (p *planner) observe(nodes []state.Node) {
	before := p.distance
	p.distance, p.dead = map[string]time.Duration{p.Node: 0}, map[string]bool{}
	for _, m := range p.Members() {
		p.dead[m.Node] = m.State == gossip.Dead
	}
	for _, n := range nodes {
		if n.Name == p.Node {
			continue
		}
		if p.level >= state.LevelWorkloads {
			p.dead[n.Name] = p.Lost(n.Name)
		}
		d, known := before[n.Name]
		if !known {
			d = unmeasured
		}
		if rtt := p.RTT(n.Name); rtt > 0 && (rtt-d).Abs() > tolerance(d)/2 {
			d = rtt
		}
		p.distance[n.Name] = d
	}
}

func (p *planner) add(all map[frontend]backends, s catalog.Service, port catalog.Port) {
	protocol := uint8(unix.IPPROTO_TCP)
	if port.Protocol == state.UDP {
		protocol = unix.IPPROTO_UDP
	}
	usable, local := serving(port, func(pod catalog.Pod) bool { return !p.dead[pod.Node] }), serving(port, p.isLocal)
	if len(usable) == 0 { // perhaps only the agents are gone
		usable = filter(port.Endpoints, hasIPv4)
	}
	clusterIP := frontend{addr: s.ClusterIP, protocol: protocol, port: port.Port}
	anywhere := backends{
		usable: targets(usable), preferred: targets(p.nearest(usable, s.Spec.TrafficDistribution)), byClient: s.Spec.SessionAffinity == corev1.ServiceAffinityClientIP,
	}
	if anywhere.byClient && p.level >= state.LevelWorkloads {
		anywhere.affinity = affinity{port: clusterIP, timeout: affinityTimeout(s.Spec.SessionAffinityConfig)}
	}
	onlyHere := anywhere
	onlyHere.preferred, onlyHere.affinity.strict = targets(local), true

	all[clusterIP] = anywhere
	if policy := s.Spec.InternalTrafficPolicy; policy != nil && *policy == corev1.ServiceInternalTrafficPolicyLocal {
		all[clusterIP] = onlyHere
	}
	if len(s.Spec.LoadBalancerSourceRanges) > 0 { // refused by apply, but older agents stored it: such a Service stays closed
		return
	}
	publish := func(addr netip.Addr, port uint16, ifLocal backends) {
		all[frontend{addr: addr, protocol: protocol, port: port}] = anywhere
		if s.Spec.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal && p.level >= state.LevelWorkloads {
			all[frontend{addr: addr, protocol: protocol, port: port, outside: true}] = ifLocal
		}
	}
	if port.NodePort != 0 {
		publish(netip.IPv4Unspecified(), port.NodePort, onlyHere)
	}
	if s.LoadBalancerIP.IsValid() {
		// A node without a pod forwards. If it withdrew the address instead, a move would take connections away from their NAT.
		hereFirst := anywhere
		if here := filter(usable, p.isLocal); len(here) > 0 {
			hereFirst.preferred = targets(here)
		}
		publish(s.LoadBalancerIP, port.Port, hereFirst)
	}
}

// serving returns the ready endpoints that match, or else the terminating ones, as kube-proxy does.
func serving(port catalog.Port, match func(catalog.Pod) bool) []catalog.Endpoint {
	keep := func(pod catalog.Pod) bool { return hasIPv4(pod) && match(pod) }
	if ready := filter(port.Endpoints, keep); len(ready) > 0 {
		return ready
	}
	return filter(port.Terminating, keep)
}

func hasIPv4(pod catalog.Pod) bool { return pod.Addrs[0].Is4() }

func (p *planner) isLocal(pod catalog.Pod) bool { return pod.Node == p.Node }

// nearest applies a Service's trafficDistribution.
func (p *planner) nearest(all []catalog.Endpoint, distribution *string) []catalog.Endpoint {
	if distribution == nil {
		return all
	}
	if *distribution == corev1.ServiceTrafficDistributionPreferSameNode {
		all = prefer(all, p.isLocal)
	}
	best := unmeasured
	for _, e := range all {
		best = min(best, p.distance[e.Pod.Node])
	}
	return filter(all, func(pod catalog.Pod) bool { return p.distance[pod.Node] <= best+tolerance(best) })
}

func filter(all []catalog.Endpoint, keep func(catalog.Pod) bool) []catalog.Endpoint {
	return slices.DeleteFunc(slices.Clone(all), func(e catalog.Endpoint) bool { return !keep(e.Pod) })
}

// prefer is like filter, but returns all endpoints if none matches.
func prefer(all []catalog.Endpoint, keep func(catalog.Pod) bool) []catalog.Endpoint {
	if some := filter(all, keep); len(some) > 0 {
		return some
	}
	return all
}

func targets(endpoints []catalog.Endpoint) (all []netip.AddrPort) {
	for _, e := range endpoints {
		all = append(all, netip.AddrPortFrom(e.Pod.Addrs[0], e.Port))
	}
	return all
}
