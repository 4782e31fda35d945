package route

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
)

// setTunnels routes the overlay's packets for each peer into that peer's tunnel. A lower-priority unreachable route applies
// while there is no tunnel, since a user-space tunnel's device disappears when its process exits. setTunnels returns the routes
// to delete after the overlay has dropped former peers.
func (r *Router) setTunnels(x index, peers map[string]netip.Addr) (stale routes, err error) {
	if r.cfg.Tunnelled == 0 {
		return nil, nil
	}
	stale, err = r.routesOf(TableTunnels)
	if err != nil {
		return nil, err
	}
	for _, underlay := range peers {
		if err := r.routeThrough(TableTunnels, underlay, x.tunnels[underlay], stale); err != nil {
			return nil, err
		}
	}
	return stale, nil
}

// routeThrough routes a node's address into a tunnel, if that exists, and takes those routes out of stale.
func (r *Router) routeThrough(table int, node netip.Addr, device string, stale routes) error {
	none := unreachable(table, netip.PrefixFrom(node, node.BitLen()))
	none.Priority = 1
	want := []*netlink.Route{none}
	if device != "" {
		link, err := r.host.LinkByName(device)
		if err == nil {
			want = append(want, r.route(table, node, hop{device: link.Attrs().Index}))
		} else if !errors.As(err, &netlink.LinkNotFoundError{}) {
			return fmt.Errorf("reading the tunnel to %v: %w", node, err)
		}
	}
	for _, rt := range want {
		if err := r.put(rt, stale); err != nil {
			return err
		}
		delete(stale, keyOf(rt))
	}
	return nil
}
