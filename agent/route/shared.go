package route

import (
	"errors"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/conntrack"
	"github.com/drover-mesh/drover/internal/netmap"
)

// This file has the routes of "Clusters with the same network" in DESIGN.md.

// sharingNode is a node whose cluster's own pod network may be that of other clusters too.
type sharingNode struct {
	cluster        string
	underlay       netip.Addr
	fixed, movable netip.Prefix // its parts of that network, and of the one for movable pods
}

// sharing is what a Kubernetes node knows of such nodes.
type sharing struct {
	self      sharingNode // zero unless this node is one
	siblings  []sharingNode
	strangers []sharingNode // those of other clusters
	// inCluster has the underlay addresses of all other nodes of this cluster. While it begins to share, not all are siblings yet.
	inCluster []netip.Addr
}

func (s sharing) on() bool { return s.self.fixed.IsValid() }

// addSharing completes c for the node own.
func (c *clusters) addSharing(own ClusterNode, all []ClusterNode, peers map[string]netip.Addr) {
	s := &c.sharing
	for _, n := range all {
		underlay, isPeer := peers[n.Node]
		if isPeer && n.Cluster == own.Cluster {
			s.inCluster = append(s.inCluster, underlay)
		}
		if !n.SharedCIDR.IsValid() || len(n.PodCIDRs) != 1 {
			continue
		}
		switch node := (sharingNode{n.Cluster, underlay, netmap.Subnet(n.PodCIDRs[0], n.SharedCIDR), n.PodCIDRs[0]}); {
		case n.Node == own.Node:
			s.self, c.own, c.node = node, outermost(append(c.own, n.SharedCIDR)), outermost(append(c.node, node.fixed))
		case !isPeer:
		case n.Cluster == own.Cluster:
			s.siblings, c.via[node.fixed] = append(s.siblings, node), underlay
		default:
			s.strangers = append(s.strangers, node)
		}
	}
}

// fixedNetworks returns the networks of the nodes' fixed pods.
func fixedNetworks(nodes ...sharingNode) (all []netip.Prefix) {
	for _, n := range nodes {
		if n.fixed.IsValid() {
			all = append(all, n.fixed)
		}
	}
	return all
}

// sharingRoutes returns the routes to and from the movable pods that the mesh doesn't know. The CNI has none for their addresses.
func (r *Router) sharingRoutes(c clusters, overlay int) (all []*netlink.Route) {
	for _, n := range c.sharing.siblings {
		all = append(all, r.routeVia(TableMesh, n.movable, hop{overlay, n.underlay}))
	}
	for network, underlay := range c.via {
		if c.sharing.on() && slices.Contains(c.sharing.inCluster, underlay) {
			all = append(all, r.routeVia(tableMovable, network, hop{overlay, underlay}))
		}
	}
	return all
}

// forgetUnanswered lets the flows begin again that movable pods have begun without the filter, as after a reboot. They lack their
// masquerading, and each packet keeps such an entry alive.
func (r *Router) forgetUnanswered(s sharing) error {
	if !s.on() {
		return nil
	}
	table, err := conntrack.Open(int(r.ns))
	if err != nil {
		return err
	}
	defer r.closing.Go(func() { _ = table.Close() })
	flows, err := table.All()
	for _, f := range flows {
		if f.Unanswered && !f.NAT() && s.self.movable.Contains(f.Orig.Src.Addr()) {
			err = errors.Join(err, table.Delete(f))
		}
	}
	return err
}

// removePluginRoutes removes the routes to movable pods that drover's CNI plugin has added, except those into a network. That
// to a bridge outlives its pods.
func (r *Router) removePluginRoutes(except netip.Prefix) error {
	all, err := r.host.RouteListFiltered(netlink.FAMILY_V4, &netlink.Route{Table: unix.RT_TABLE_MAIN, Protocol: Protocol}, netlink.RT_FILTER_TABLE|netlink.RT_FILTER_PROTOCOL)
	errs := []error{wrap(err, "listing routes")}
	for _, rt := range all {
		if except.Overlaps(keyOf(&rt).dst) {
			continue
		}
		rt.Flags = 0 // the kernel reports "linkdown", but does not accept it
		errs = append(errs, r.drop(&rt))
	}
	return errors.Join(errs...)
}
