package state

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/drover-mesh/drover/state/internal/table"
)

// maxRanges is the limit for each list of [Network].
const maxRanges = 64

// Network holds the mesh's settings for Services, outgoing traffic and nodes behind NAT. All prefixes are IPv4.
type Network struct {
	// ServiceCIDR is the prefix that cluster IPs come from. Zero selects the default.
	ServiceCIDR netip.Prefix `json:"serviceCIDR,omitzero"`
	// LoadBalancerPool holds the addresses for Services of type LoadBalancer. All of them are used, also the first and the last.
	LoadBalancerPool []netip.Prefix `json:"loadBalancerPool,omitempty"`
	// Egress means that nodes masquerade the packets that pods send out of the mesh.
	Egress bool `json:"egress,omitempty"`
	// NoMasquerade lists the destinations that see a pod's own address. Nil selects the default, and an empty list means none.
	NoMasquerade []netip.Prefix `json:"noMasquerade,omitzero"`
	// NodeCIDR is the prefix that nodes behind NAT get their addresses from. All traffic of those addresses goes through the tunnels.
	// It is zero until it is set or needed.
	NodeCIDR netip.Prefix `json:"nodeCIDR,omitzero"`
}

// Network returns the network settings, with defaults filled in.
func (v View) Network() Network {
	n := v.t.network.clone()
	if !n.ServiceCIDR.IsValid() {
		if n.ServiceCIDR = netip.MustParsePrefix("10.87.0.0/16"); n.ServiceCIDR.Overlaps(v.t.podCIDR) {
			n.ServiceCIDR = netip.MustParsePrefix("172.29.0.0/16")
		}
	}
	if n.NoMasquerade == nil {
		n.NoMasquerade = prefixes("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "169.254.0.0/16")
	}
	return n
}

func (n Network) clone() Network {
	n.LoadBalancerPool = append([]netip.Prefix(nil), n.LoadBalancerPool...) // nil if empty, as after a snapshot
	n.NoMasquerade = slices.Clone(n.NoMasquerade)
	return n
}

func (n Network) inPool(addr netip.Addr) bool {
	return slices.ContainsFunc(n.LoadBalancerPool, func(p netip.Prefix) bool { return p.Contains(addr) })
}

func prefixes(texts ...string) (parsed []netip.Prefix) {
	for _, text := range texts {
		parsed = append(parsed, netip.MustParsePrefix(text))
	}
	return parsed
}

// SetNetwork replaces the network settings, and gives pending Services their addresses. It is refused if ranges overlap, or if a
// Service would lose an address. It is idempotent.
type SetNetwork struct {
	Network Network `json:"network"`
}

// Kind implements [Command].
func (SetNetwork) Kind() Kind { return KindSetNetwork }

func (c SetNetwork) requires() (FeatureLevel, string) {
	if c.Network.NodeCIDR.IsValid() {
		return LevelNAT, "a node CIDR"
	}
	return LevelNetwork, "changing the network settings"
}

func (c SetNetwork) apply(m *Machine) Result {
	draft := Machine{t: m.t}
	draft.t.network = c.Network.clone()
	n := draft.View().Network()
	if reason := n.refusal(); reason != "" {
		return refused("%s", reason)
	}
	if was := m.t.network.NodeCIDR; was != n.NodeCIDR && m.View().holderIn(was, "") != "" {
		return refused("%s", m.View().checkNodeCIDRChange(n)).withHint("first remove the nodes with an address in it")
	}
	if reason := cmp.Or(m.View().checkOverlaps(n), m.View().checkNodeCIDRChange(n)); reason != "" {
		return refused("%s", reason).withHint("choose a range that nothing else uses")
	}
	const hint = "keep that address in the range, or delete the Service first"
	for id, a := range table.All(m.t.services) {
		switch key := table.At(m.t.objects, id).Key(); {
		case a.ClusterIP.IsValid() && !n.ServiceCIDR.Contains(a.ClusterIP):
			return refused("%s has the address %s, which is outside %s", key, a.ClusterIP, n.ServiceCIDR).withHint(hint)
		case a.LoadBalancerIP.IsValid() && !n.inPool(a.LoadBalancerIP):
			return refused("%s has the address %s, which is outside the new pool", key, a.LoadBalancerIP).withHint(hint)
		}
	}
	m.t = draft.t
	m.assignPending()
	return Result{OK: true}
}

// ranges returns the prefixes that Services get addresses from.
func (n Network) ranges() []netip.Prefix {
	return append([]netip.Prefix{n.ServiceCIDR}, n.LoadBalancerPool...)
}

func (n Network) refusal() string {
	if count := max(len(n.LoadBalancerPool), len(n.NoMasquerade)); count > maxRanges {
		return fmt.Sprintf("a list has %d prefixes, more than the limit of %d", count, maxRanges)
	}
	for _, p := range append(n.ranges(), n.NoMasquerade...) {
		if !p.IsValid() || !p.Addr().Is4() {
			return fmt.Sprintf("%s is not an IPv4 prefix such as 192.0.2.0/24", p)
		}
		if p != p.Masked() {
			return fmt.Sprintf("%s has host bits: did you mean %s?", p, p.Masked())
		}
	}
	if n.ServiceCIDR.Bits() > 29 {
		return fmt.Sprintf("the Service CIDR %s is too small: it may be a /29 or larger", n.ServiceCIDR)
	}
	return ""
}

func reservedRanges() []netip.Prefix {
	return prefixes("0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/3")
}

// checkOverlaps returns why the ranges of n would capture traffic that is meant for something else, or "".
func (v View) checkOverlaps(n Network) (reason string) {
	ranges, current := n.ranges(), v.Network().ranges()
	reserved := reservedRanges()
	for i, p := range ranges {
		if j := slices.IndexFunc(ranges[:i], p.Overlaps); j >= 0 {
			return fmt.Sprintf("%s overlaps %s, which Services also get addresses from", p, ranges[j])
		}
		if slices.Contains(current, p) {
			continue // a node that has joined since must not block other changes
		}
		if p.Overlaps(v.t.podCIDR) {
			return fmt.Sprintf("%s overlaps the pod CIDR %s", p, v.t.podCIDR)
		}
		if j := slices.IndexFunc(reserved, p.Overlaps); j >= 0 {
			return fmt.Sprintf("%s overlaps the reserved range %s", p, reserved[j])
		}
		if reason := v.checkNodesOutside(p); reason != "" {
			return reason
		}
	}
	return ""
}

// checkNodesOutside names a node or cluster that uses one of the ranges, or returns "". Once a Service has an address, nodes
// capture all traffic to the ranges, which would cut that node off.
func (v View) checkNodesOutside(ranges ...netip.Prefix) (reason string) {
	for _, n := range table.All(v.t.nodes) {
		if reason := n.checkOutside(ranges); reason != "" {
			return reason
		}
	}
	return ""
}

func (n Node) checkOutside(ranges []netip.Prefix) (reason string) {
	for _, p := range ranges {
		if p.Contains(n.Addr.Addr().Unmap()) || p.Contains(n.Gossip.Addr().Unmap()) {
			return fmt.Sprintf("the range %s for Services contains the address of node %s", p, n.Name)
		}
		if k := n.Kubernetes; k != nil && slices.ContainsFunc(k.networks(), p.Overlaps) {
			return fmt.Sprintf("the range %s for Services overlaps the pod network of cluster %s", p, k.Cluster)
		}
	}
	return ""
}

// admitAddresses refuses a node inside the ranges of Services, if those are in use, or inside a network for movable pods.
func (v View) admitAddresses(n Node) Result {
	if table.Len(v.t.serviceByClaim) > 0 {
		if reason := n.checkOutside(v.Network().ranges()); reason != "" {
			return refused("%s", reason).withHint("use other addresses, or delete the Services and change the range with drover mesh network")
		}
	}
	return v.admitOutsideMovable(n)
}
