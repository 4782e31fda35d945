package route

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// addressLabel marks the address that this package gives the loopback device. Not every kernel has dummy devices.
const addressLabel = "lo:drover"

// SetNodes routes all that this host sends from or to the node CIDR into the tunnels. devices has each node's address that is
// concerned, with its tunnel or "". Without a valid cidr it removes all that. Unlike Set it needs no committed state, because the
// agent reaches the mesh by these routes.
func (r *Router) SetNodes(cidr netip.Prefix, devices map[netip.Addr]string) error {
	if err := r.prepareNodes(cidr); err != nil {
		return err
	}
	stale, err := r.routesOf(tableNodes)
	if err != nil {
		return err
	}
	if cidr.IsValid() {
		delete(stale, keyOf(noNode(cidr)))
	}
	for addr, device := range devices {
		if err := r.routeThrough(tableNodes, addr, device, stale); err != nil {
			return err
		}
	}
	var errs []error
	for _, rt := range stale {
		errs = append(errs, r.drop(&rt))
	}
	return errors.Join(errs...)
}

func noNode(cidr netip.Prefix) *netlink.Route {
	rt := unreachable(tableNodes, cidr)
	rt.Priority = 1
	return rt
}

// prepareNodes gives the host its address if that is in the node CIDR, and keeps those addresses off the real network.
func (r *Router) prepareNodes(cidr netip.Prefix) error {
	if r.cfg.NodeCIDR.Contains(r.cfg.Underlay) {
		if err := r.addOwnAddress(); err != nil {
			return err
		}
	}
	var want []*netlink.Rule
	if cidr.IsValid() {
		have, err := r.routesOf(tableNodes)
		if err := errors.Join(err, r.put(noNode(cidr), have)); err != nil {
			return err
		}
		from, to := netlink.NewRule(), netlink.NewRule()
		from.Src, to.Dst = prefixOf(cidr), prefixOf(cidr)
		for _, rule := range []*netlink.Rule{from, to} {
			rule.Table, rule.IifName, rule.Family, rule.Protocol = tableNodes, "lo", netlink.FAMILY_V4, Protocol
			want = append(want, rule)
		}
	}
	return r.reconcileRules(func() []*netlink.Rule { return want }, true)
}

func (r *Router) addOwnAddress() error {
	have, err := r.ownAddresses()
	if err != nil || len(have) == 1 && addrOf(have[0].IP) == r.cfg.Underlay {
		return err
	}
	address := own(r.cfg.Underlay)
	address.Label = addressLabel
	return errors.Join(r.removeOwnAddress(), wrap(r.host.AddrReplace(loopback(), address), "giving lo the address %v", r.cfg.Underlay))
}

func loopback() netlink.Link {
	return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: 1, Name: "lo"}}
}

func (r *Router) ownAddresses() ([]netlink.Addr, error) {
	all, err := r.host.AddrList(loopback(), unix.AF_INET)
	if err != nil {
		return nil, fmt.Errorf("listing addresses: %w", err)
	}
	return slices.DeleteFunc(all, func(a netlink.Addr) bool { return a.Label != addressLabel }), nil
}

func (r *Router) removeOwnAddress() error {
	have, err := r.ownAddresses()
	errs := []error{err}
	for _, a := range have {
		errs = append(errs, wrap(r.host.AddrDel(loopback(), &a), "removing the address %v from lo", a.IP))
	}
	return errors.Join(errs...)
}
