package flows

import (
	"errors"
	"maps"
	"net/netip"
	"slices"

	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
)

// PeerNodes returns the other nodes at which the open connections of a local pod leave the overlay.
func (c *Carrier) PeerNodes(p state.Pod) ([]state.Node, error) {
	if c == nil {
		return nil, nil
	}
	v := c.State.View()
	t := topologyOf(v, c.Node, p.Addrs()...)
	sockets, err := c.Router.Connections(p.UID) // the node may track nothing
	if err != nil && !errors.Is(err, route.ErrNoPod) {
		return nil, err
	}
	peers, anchors, owners := map[netip.Addr]bool{}, map[uint32]bool{}, map[string]bool{}
	for connection := range sockets {
		peers[connection.Peer.Addr()] = true
	}
	flows, err := c.Table.Of(t.addrs...)
	for _, f := range flows {
		if !f.Passive && !f.Unanswered && f.Open() {
			peers[t.peer(f)], anchors[f.Mark], anchors[t.peersNode(f)] = true, true, true
		}
	}
	for _, other := range v.Pods() {
		for _, addr := range other.Addrs() {
			owners[other.Node] = owners[other.Node] || peers[addr]
			delete(peers, addr)
		}
	}
	rest := slices.Collect(maps.Keys(peers))
	return slices.DeleteFunc(v.Nodes(), func(n state.Node) bool {
		hasPeer := n.Kubernetes != nil && slices.ContainsFunc(rest, func(addr netip.Addr) bool { return within(n.Kubernetes.PodCIDRs, addr) })
		return n.Name == c.Node || !hasPeer && !owners[n.Name] && !anchors[anchorOf(n)] && !peers[n.Addr.Addr()]
	}), unlessUnsupported(err)
}
