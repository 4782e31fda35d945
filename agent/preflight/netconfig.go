package preflight

import (
	"errors"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/preserve"
)

// checkNetworkConfig finds what a pod with CAP_NET_ADMIN has added to its network. The target creates only one address and
// one default route per family.
func (sc *scanner) checkNetworkConfig(h *netlink.Handle) error {
	lost := func(format string, args ...any) {
		sc.harm(nil, preserve.NetworkSetup, "remove it, and add it again after the move", "the pod's network has %s, which would be lost", fmt.Sprintf(format, args...))
	}
	var errs []error
	for _, family := range []int{unix.AF_INET, unix.AF_INET6} {
		addresses, err := h.AddrList(nil, family)
		errs = append(errs, err)
		addresses = slices.DeleteFunc(addresses, func(a netlink.Addr) bool { return !a.IP.IsGlobalUnicast() || a.Label == parkedDevice })
		if len(addresses) > 1 {
			var all []string
			for _, a := range addresses {
				all = append(all, a.IP.String())
			}
			lost("an address besides its own (%s)", all)
		}
		routes, err := h.RouteListFiltered(family, &netlink.Route{}, netlink.RT_FILTER_TABLE) // of all tables
		errs = append(errs, err)
		for _, r := range routes {
			if r.Protocol != unix.RTPROT_KERNEL && r.Dst != nil && r.Family == family && !r.Dst.IP.IsUnspecified() && !ofCNI(r, routes, addresses) {
				lost("a route to %s", r.Dst)
			}
		}
		rules, _ := h.RuleList(family) // it fails on a kernel without policy routing
		for _, r := range rules {
			const local, main = 0, 32766 // the priorities of the kernel's own rules; one more follows main
			if r.Priority > local && r.Priority < main {
				lost("a routing rule (priority %d)", r.Priority)
			}
		}
	}
	qdiscs, err := h.QdiscList(nil)
	for _, q := range qdiscs {
		if q.Attrs().Parent == netlink.HANDLE_ROOT && q.Attrs().Handle != 0 { // default ones have no handle
			sc.warnPod("add it again after the move", "the pod's network has a queueing discipline (%s), which will be lost", q.Type())
		}
	}
	return errors.Join(slices.DeleteFunc(append(errs, err), func(err error) bool { return errors.Is(err, netlink.ErrDumpInterrupted) })...)
}

// ofCNI reports whether r is a route of a CNI plugin: a saved one, or one to the pod's gateway or to its own network. A pod has
// those if its default route is not drover's, which is on-link.
func ofCNI(r netlink.Route, all []netlink.Route, own []netlink.Addr) bool {
	return r.Table == savedRoutes || slices.ContainsFunc(all, func(d netlink.Route) bool {
		plugins := d.Table == unix.RT_TABLE_MAIN && d.Dst != nil && d.Dst.IP.IsUnspecified() && d.Gw != nil && d.Flags&unix.RTNH_F_ONLINK == 0
		return plugins && (r.Dst.Contains(d.Gw) || slices.ContainsFunc(own, func(a netlink.Addr) bool { return r.Dst.Contains(a.IP) }))
	})
}
