package doctor

import (
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/firewall"
)

// These mark drover's routes and its address (package route).
const (
	protocol = 88
	ownLabel = "lo:drover"
)

// Uses implements Host.
func (Real) Uses(pods netip.Prefix) (string, error) {
	family := netlink.FAMILY_V4
	if pods.Addr().Is6() {
		family = netlink.FAMILY_V6
	}
	links, err := netlink.LinkList()
	if err != nil {
		return "", fmt.Errorf("listing devices: %w", err)
	}
	devices := map[int]string{}
	for _, link := range links {
		devices[link.Attrs().Index] = link.Attrs().Name
	}
	addresses, err := netlink.AddrList(nil, family)
	if err != nil {
		return "", fmt.Errorf("listing addresses: %w", err)
	}
	for _, a := range addresses {
		if device := devices[a.LinkIndex]; !firewall.IsMeshDevice(device) && a.Label != ownLabel && pods.Contains(prefixOf(a.IPNet).Addr()) {
			return fmt.Sprintf("the address %v of %s", a.IPNet, device), nil
		}
	}
	routes, err := netlink.RouteListFiltered(family, &netlink.Route{Type: unix.RTN_UNICAST}, netlink.RT_FILTER_TABLE|netlink.RT_FILTER_TYPE)
	if err != nil {
		return "", fmt.Errorf("listing routes: %w", err)
	}
	for _, r := range routes {
		if device := devices[r.LinkIndex]; r.Protocol != protocol && !firewall.IsMeshDevice(device) && conflicts(r, pods) {
			return fmt.Sprintf("the route to %v via %s", r.Dst, device), nil
		}
	}
	return "", nil
}

// conflicts reports whether a route diverts part of the pod network. A route to a wider network does not. A route to exactly
// the pod network through a gateway probably leads to a node, so it is allowed too.
func conflicts(r netlink.Route, pods netip.Prefix) bool {
	to := prefixOf(r.Dst)
	return pods.Contains(to.Addr()) && (to.Bits() > pods.Bits() || to.Bits() == pods.Bits() && r.Gw == nil)
}

// prefixOf converts n. It returns the zero Prefix for nil.
func prefixOf(n *net.IPNet) netip.Prefix {
	if n == nil {
		return netip.Prefix{}
	}
	addr, _ := netip.AddrFromSlice(n.IP)
	bits, _ := n.Mask.Size()
	return netip.PrefixFrom(addr.Unmap(), bits)
}
