package nat

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/drover-mesh/drover/agent/tunnel"
	"github.com/drover-mesh/drover/internal/traversal"
	"github.com/drover-mesh/drover/state"
)

const (
	// PodMTU is that of all new pods in a mesh with nodes behind NAT. It is the least that IPv6 allows. With VXLAN, WireGuard, a relay's
	// header and IPv6 around it, a packet has at most 1418 bytes.
	PodMTU = 1280
	// hiddenMTU carries such a packet in VXLAN. reachableMTU also carries what a relay passes on from a hidden node.
	hiddenMTU    = PodMTU + 50
	reachableMTU = 1420
)

// peers returns the tunnels of self. resolve returns the addresses of endpoints.
func (l list) peers(self state.Node, resolve func(hosts []string) []netip.Addr) (all []tunnel.Peer) {
	relays := l.relays()
	for _, n := range l.Nodes {
		addr := n.Addr.Addr()
		p := tunnel.Peer{Node: n.Name, Underlay: addr, Tunnels: n.Tunnels, Hidden: n.Hidden(l.NodeCIDR), Relay: slices.Contains(relays, n.Name)}
		if l.tunnelled(self, n) && !p.Hidden {
			if p.Endpoints = resolve(n.Endpoints); !l.NodeCIDR.Contains(addr) && !slices.Contains(p.Endpoints, addr) {
				p.Endpoints = append(p.Endpoints, addr)
			}
			p.Unresolved = len(p.Endpoints) == 0
		}
		all = append(all, p)
	}
	return all
}

// tunnelled reports whether all traffic between two nodes goes through their tunnel.
func (l list) tunnelled(a, b state.Node) bool {
	return l.NodeCIDR.Contains(a.Addr.Addr()) || l.NodeCIDR.Contains(b.Addr.Addr())
}

// relays names the nodes at which all hidden ones register: first those that are known to be public, and among them the servers.
func (l list) relays() (names []string) {
	rank := func(n state.Node) (r int) {
		if len(n.Endpoints) == 0 && n.Addr.Addr().IsPrivate() {
			r += 2
		}
		if !n.Server {
			r++
		}
		return r
	}
	for _, n := range slices.SortedStableFunc(slices.Values(l.Nodes), func(a, b state.Node) int { return cmp.Compare(rank(a), rank(b)) }) {
		if !n.Hidden(l.NodeCIDR) && len(names) < traversal.MaxRelays {
			names = append(names, n.Name)
		}
	}
	return names
}
