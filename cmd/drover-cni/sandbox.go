package main

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"go4.org/netipx"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/internal/netmap"
)

const (
	// routeProtocol is route.Protocol, by which an uninstall finds the routes. That package would make this program much larger.
	routeProtocol = 88
	// aliasPrefix precedes the CNI's address in the alias of a device that has lost it.
	aliasPrefix = "drover-cni took "
)

// sandbox names a pod's network namespace, and the device that the cluster's CNI has made in it.
type sandbox struct{ netns, device string }

func (s sandbox) change(do func(*netlink.Handle, netlink.Link) error) error {
	ns, err := netns.GetFromPath(s.netns)
	if err != nil {
		return fmt.Errorf("opening the pod's network namespace: %w", err)
	}
	defer ns.Close()
	pod, err := netlink.NewHandleAt(ns, unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer pod.Close()
	device, err := pod.LinkByName(s.device)
	if err != nil {
		return fmt.Errorf("reading the pod's device %s: %w", s.device, err)
	}
	return do(pod, device)
}

// replace gives the device addr in place of the CNI's address. All its packets then go by the gateway, so that the node tracks them.
func (s sandbox) replace(given, addr netip.Addr) error {
	return s.change(func(pod *netlink.Handle, device netlink.Link) error {
		routes, err := pod.RouteList(device, netlink.FAMILY_V4)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(routes, func(r netlink.Route) bool { return r.Gw != nil })
		if i < 0 {
			return errors.New("the cluster's CNI has given the pod no gateway")
		}
		if err := errors.Join(pod.LinkSetAlias(device, aliasPrefix+given.String()), setAddress(pod, device, addr)); err != nil {
			return err
		}
		return pod.RouteReplace(&netlink.Route{LinkIndex: device.Attrs().Index, Gw: routes[i].Gw, Flags: int(netlink.FLAG_ONLINK)})
	})
}

// restore puts the CNI's address back, by which a plugin finds the masquerading rules to delete.
func (s sandbox) restore() error {
	return s.change(func(pod *netlink.Handle, device netlink.Link) error {
		text, replaced := strings.CutPrefix(device.Attrs().Alias, aliasPrefix)
		if !replaced {
			return nil
		}
		given, err := netip.ParseAddr(text)
		if err != nil {
			return err
		}
		return setAddress(pod, device, given)
	})
}

// vacate removes the CNI's address from the sandbox of an arriving pod. One of the pod's peers may have it in another cluster.
func (s sandbox) vacate(given netip.Addr) error {
	return s.change(func(pod *netlink.Handle, device netlink.Link) error {
		return errors.Join(pod.LinkSetAlias(device, aliasPrefix+given.String()), removeAddresses(pod, device))
	})
}

func setAddress(pod *netlink.Handle, device netlink.Link, addr netip.Addr) error {
	return errors.Join(removeAddresses(pod, device), pod.AddrAdd(device, &netlink.Addr{IPNet: netipx.AddrIPNet(addr)}))
}

func removeAddresses(pod *netlink.Handle, device netlink.Link) error {
	all, err := pod.AddrList(device, netlink.FAMILY_V4)
	for _, a := range all {
		err = errors.Join(err, pod.AddrDel(device, &a))
	}
	return err
}

// routeLike makes the node reach a pod's movable address through the device that leads to the CNI's.
func routeLike(given netip.Addr, n shim.Network) error {
	found, err := netlink.RouteGet(given.AsSlice())
	if err != nil || len(found) == 0 || found[0].Gw != nil {
		return errors.Join(fmt.Errorf("the node has no direct route to %s", given), err)
	}
	device, err := netlink.LinkByIndex(found[0].LinkIndex)
	if err != nil {
		return err
	}
	to := netipx.AddrIPNet(netmap.Addr(given, n.Movable))
	_ = netlink.NeighDel(&netlink.Neigh{LinkIndex: found[0].LinkIndex, IP: to.IP}) // that of an earlier pod, if there was one
	// A bridge outlives its pods, so it gets one route for all.
	if device.Type() == "bridge" {
		to = netipx.PrefixIPNet(n.Movable)
	}
	route := &netlink.Route{LinkIndex: found[0].LinkIndex, Dst: to, Src: n.Node.AsSlice(), Scope: netlink.SCOPE_LINK, Protocol: routeProtocol}
	if err := netlink.RouteReplace(route); !errors.Is(err, unix.EINVAL) {
		return err
	}
	route.Src = nil // the node has booted with another address
	return netlink.RouteReplace(route)
}
