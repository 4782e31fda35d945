package flows

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/conntrack"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/internal/netmap"
	"github.com/drover-mesh/drover/state"
)

// The address of a fixed pod may exist in several clusters, so a connection with one has that pod's node as its anchor. See "Clusters
// with the same network" in agent/route/DESIGN.md.

// sharingNode is a node with such pods.
type sharingNode struct {
	anchor         uint32
	sibling        bool // it is this node, or in its cluster
	fixed, movable netip.Prefix
}

func sharingNodes(v state.View, node string) (all []sharingNode) {
	self, _ := v.Node(node)
	for _, n := range v.Nodes() {
		if k := n.Kubernetes; self.Kubernetes != nil && k != nil && k.SharedCIDR.IsValid() {
			all = append(all, sharingNode{anchorOf(n), k.Cluster == self.Kubernetes.Cluster, netmap.Subnet(k.PodCIDRs[0], k.SharedCIDR), k.PodCIDRs[0]})
		}
	}
	return all
}

// peer returns the other end of f, behind any Service.
func (t topology) peer(f conntrack.Flow) netip.Addr {
	if t.isPod(f.Orig.Src) {
		return f.Reply.Src.Addr()
	}
	return f.Orig.Src.Addr()
}

// peersNode returns the anchor of the node on which the peer of f is a fixed pod, or 0. Only a mark can name another cluster's.
func (t topology) peersNode(f conntrack.Flow) uint32 {
	_, anchored := t.anchors[f.Mark]
	for _, n := range t.sharing {
		if (n.anchor == f.Mark || !anchored && n.sibling) && n.fixed.Contains(t.peer(f)) {
			return n.anchor
		}
	}
	return 0
}

// mayBeAliased reports whether the peer of f may be a fixed pod under its alias, which the policies of its own cluster don't know.
func (t topology) mayBeAliased(f conntrack.Flow) bool {
	return !f.NAT() && t.isPod(f.Orig.Dst) && slices.ContainsFunc(t.sharing, func(n sharingNode) bool { return n.movable.Contains(f.Orig.Src.Addr()) })
}

// anchoredAtPeer reports whether the anchor of f is its peer's own node, and so no further thing that can fail.
func (t topology) anchoredAtPeer(f conntrack.Flow) bool {
	return slices.ContainsFunc(t.sharing, func(n sharingNode) bool {
		return n.anchor == f.Mark && (n.fixed.Contains(t.peer(f)) || n.movable.Contains(t.peer(f)))
	})
}

// returns reports whether a fixed pod of this node has reached the pod through a Service, without an alias. While the pod moves here from
// another cluster, such packets pass this node twice, and look like those of a twin.
func (t topology) returns(f conntrack.Flow) bool {
	local := !t.isPod(f.Orig.Src) && t.self != 0 && t.peersNode(f) == t.self
	return local && f.State < conntrack.TimeWait && f.DNAT() && f.Orig.Src.Addr() == f.Reply.Dst.Addr()
}

// expired returns entries for the connections with fixed pods that have been idle for too long to have one.
func (t topology) expired(flows []conntrack.Flow) (all []conntrack.Flow) {
	if len(t.sharing) == 0 {
		return nil
	}
	tracked := map[route.Connection]bool{}
	for _, f := range flows {
		if f.Protocol == unix.IPPROTO_TCP && !f.Passive {
			tracked[t.connection(f)] = true
		}
	}
	for c, established := range t.sockets {
		received := conntrack.Tuple{Src: c.Peer, Dst: netip.AddrPortFrom(t.addrs[0], c.Port)}
		f := conntrack.Flow{Protocol: unix.IPPROTO_TCP, Orig: received, Reply: received.Inverse(), State: conntrack.Established, Timeout: maxTimeout}
		if established && !tracked[c] && t.peersNode(f) != 0 {
			all = append(all, f)
		}
	}
	return all
}

// twinWarnings names the addresses that the pod has dialled, and that mean something else once it has left its cluster.
func (t topology) twinWarnings(carried []conntrack.Flow, target state.KubernetesNode) []string {
	var dialled []string
	for _, f := range carried {
		if f.Open() && t.isPod(f.Orig.Src) && !f.DNAT() && t.inOwnCluster(t.peersNode(f)) {
			dialled = append(dialled, f.Orig.Dst.String())
		}
	}
	if dialled = slices.Compact(slices.Sorted(slices.Values(dialled))); len(dialled) == 0 {
		return nil
	}
	named := strings.Join(dialled[:min(len(dialled), namedPeers)], ", ")
	if len(dialled) > namedPeers {
		named += fmt.Sprintf(" and %d more", len(dialled)-namedPeers)
	}
	there, then := "does not route", "fail"
	if target.SharedCIDR.Contains(netip.MustParseAddrPort(dialled[0]).Addr()) {
		there, then = "has too", "go to that cluster's pods"
	}
	return []string{fmt.Sprintf("the pod has connected to %s, in a network that cluster %s %s; open connections are kept, "+
		"but new ones, and UDP after a long silence, %s; a peer with runtimeClassName: drover has a unique address", named, target.Cluster, there, then)}
}

func (t topology) inOwnCluster(anchor uint32) bool {
	return slices.ContainsFunc(t.sharing, func(n sharingNode) bool { return n.sibling && n.anchor == anchor })
}
