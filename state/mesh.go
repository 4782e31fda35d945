package state

import (
	"cmp"
	"net/netip"
	"slices"
)

// SetMesh records the settings that all nodes must share. Each node proposes its own configuration. The first one wins, and a
// later one that differs is refused.
type SetMesh struct {
	// PodCIDR is the IPv4 prefix that pod addresses come from.
	PodCIDR netip.Prefix `json:"podCIDR"`
	// PodCIDR6 is the IPv6 prefix that new pods also get an address from. It is ignored if zero. A mesh without one adopts the
	// first that is proposed.
	PodCIDR6 netip.Prefix `json:"podCIDR6,omitzero"`
	// ID is a random identifier for the mesh, or "". The first one is kept, and later ones are ignored.
	ID string `json:"id,omitempty"`
	// Backend is the pod overlay. "" means VXLAN.
	Backend Backend `json:"backend,omitempty"`
	// NodeCIDR is [Network.NodeCIDR]. It is ignored if zero. A mesh without one adopts the first that is proposed.
	NodeCIDR netip.Prefix `json:"nodeCIDR,omitzero"`
}

// A Backend is the overlay that carries pod traffic between nodes.
type Backend string

// The backends.
const (
	VXLAN     Backend = "vxlan"     // unencrypted, over any network
	WireGuard Backend = "wireguard" // VXLAN inside WireGuard
	Routed    Backend = "routed"    // no encapsulation, for nodes on one Ethernet segment
)

// Backends returns all backends.
func Backends() []Backend { return []Backend{VXLAN, WireGuard, Routed} }

// Kind implements [Command].
func (SetMesh) Kind() Kind { return KindSetMesh }

func (c SetMesh) requires() (FeatureLevel, string) {
	if c.NodeCIDR.IsValid() {
		return LevelNAT, behindNAT
	}
	return LevelBase, ""
}

func (c SetMesh) apply(m *Machine) Result {
	cidr, backend, now := c.PodCIDR, cmp.Or(c.Backend, VXLAN), m.View().Backend()
	switch {
	case !cidr.IsValid() || !cidr.Addr().Is4():
		return refused("the pod CIDR %s is not an IPv4 prefix such as 10.88.0.0/16", cidr)
	case cidr != cidr.Masked():
		return refused("the pod CIDR %s has host bits: did you mean %s?", cidr, cidr.Masked())
	case cidr.Bits() > 29:
		return refused("the pod CIDR %s is too small: it may be a /29 or larger", cidr)
	case m.t.podCIDR.IsValid() && m.t.podCIDR != cidr:
		return refused("the pod CIDR of this mesh is %s, not %s: set podCIDR in the agent's configuration to that", m.t.podCIDR, cidr)
	case c.PodCIDR6.IsValid() && (!c.PodCIDR6.Addr().Is6() || c.PodCIDR6.Addr().Is4In6() || c.PodCIDR6.Bits() > 64 || c.PodCIDR6 != c.PodCIDR6.Masked()):
		return refused("the IPv6 pod CIDR %s is not an IPv6 prefix of /64 or larger such as fd00:10:88::/64", c.PodCIDR6)
	case c.PodCIDR6.IsValid() && m.t.podCIDR6.IsValid() && m.t.podCIDR6 != c.PodCIDR6:
		return refused("the IPv6 pod CIDR of this mesh is %s, not %s: set podCIDR6 in the agent's configuration to that", m.t.podCIDR6, c.PodCIDR6)
	case !slices.Contains(Backends(), backend):
		return refused("%.40q is no overlay backend: want one of %v", backend, Backends())
	case m.t.podCIDR.IsValid() && now != backend:
		return refused("the overlay backend of this mesh is %s, not %s: set overlay.backend in the agent's configuration to that", now, backend)
	}
	if c.ID != "" {
		if reason := checkName("ID of the mesh", c.ID); reason != "" {
			return refused("%s", reason)
		}
	}
	if n := m.View().Network(); c.NodeCIDR.IsValid() && c.NodeCIDR != n.NodeCIDR {
		if n.NodeCIDR.IsValid() {
			return refused("the node CIDR of this mesh is %s, not %s: set nodeCIDR in the agent's configuration to that", n.NodeCIDR, c.NodeCIDR)
		}
		n.NodeCIDR = c.NodeCIDR
		if reason := m.View().checkNodeCIDR(n); reason != "" {
			return refused("%s", reason)
		}
		m.t.network.NodeCIDR = c.NodeCIDR
	}
	if backend == VXLAN {
		backend = ""
	}
	m.t.podCIDR, m.t.backend, m.t.meshID = cidr, backend, cmp.Or(m.t.meshID, c.ID)
	if c.PodCIDR6.IsValid() {
		m.t.podCIDR6 = c.PodCIDR6
	}
	return Result{OK: true}
}
