package authz

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"

	"github.com/drover-mesh/drover/state"
)

// mayConfirmMesh lets a node compare its settings with those of the mesh, but not be the first to set one.
func mayConfirmMesh(v state.View, _ string, c state.SetMesh) error {
	if !v.PodCIDR().IsValid() || c.ID != "" && v.MeshID() == "" || c.PodCIDR6.IsValid() && !v.PodCIDR6().IsValid() {
		return errors.New("only a server can give the mesh a pod CIDR: set it in a server's configuration first")
	}
	if c.NodeCIDR.IsValid() && !v.Network().NodeCIDR.IsValid() {
		return errors.New("only a server can give the mesh a node CIDR: set it in a server's configuration first")
	}
	return nil
}

// mayRegister holds a node to the site and labels that it has joined with. The state machine limits its capacity.
func mayRegister(v state.View, node string, c state.RegisterNode) error {
	n := c.Node
	if err := speaksFor(node, n.Name); err != nil {
		return err
	}
	if e, _ := v.Enrolment(node); e.Cluster != "" && n.Configured[clusterLabel] != e.Cluster {
		return fmt.Errorf("the token of %s admits only nodes of cluster %s: remove the node, and join it with a server's token", node, e.Cluster)
	}
	switch before, known := v.Node(node); {
	case n.Server || n.Enrols && !before.Enrols:
		return fmt.Errorf("%s is a plain node, and can't vote or have ca.key: remove it, and join it with a token for servers", node)
	case known && (n.Site != before.Site || n.Arch != before.Arch):
		return fmt.Errorf("%s can't change its site (%s) or architecture: undo that, or remove the node and join it again", node, before.Site)
	case known && !maps.Equal(n.Configured, before.Configured):
		return fmt.Errorf("%s can't change its labels: undo that in its configuration, and use drover node label on a server", node)
	}
	return errors.Join(checkOwnAddresses(v, n), n.CheckTunnelKeys(v.Nodes()))
}

// checkOwnAddresses refuses a new address that would draw the traffic of a pod or of another node. An admin releases a node's
// address by cordoning it, as when DHCP has swapped two.
func checkOwnAddresses(v state.View, n state.Node) error {
	before, _ := v.Node(n.Name)
	for _, claimed := range []netip.AddrPort{n.Addr, n.Gossip} {
		if claimed == before.Addr || claimed == before.Gossip {
			continue
		}
		host := claimed.Addr().Unmap().WithZone("")
		if v.PodCIDR().Contains(host) || v.PodCIDR6().Contains(host) {
			return fmt.Errorf("%s is an address for pods", host)
		}
		for _, other := range v.Nodes() {
			if other.Name != n.Name && !other.Cordoned && (host == other.Addr.Addr().Unmap() || host == other.Gossip.Addr().Unmap()) {
				return fmt.Errorf("%s is the address of node %s: if that host has another address now, cordon it until it has registered", host, other.Name)
			}
		}
	}
	return nil
}
