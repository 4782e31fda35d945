package route

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// setOverlay reconciles the overlay device and its peers, and returns the device's index.
func (r *Router) setOverlay(peers map[string]netip.Addr, maxMTU int) (int, error) {
	under, err := r.underlay()
	if err != nil {
		return 0, err
	}
	mtu := r.podMTU(under)
	if maxMTU > 0 {
		mtu = min(mtu, maxMTU)
	}
	var want netlink.Link
	if r.cfg.Ethernet {
		want = &netlink.Macvlan{LinkAttrs: netlink.NewLinkAttrs(), Mode: netlink.MACVLAN_MODE_PRIVATE}
		want.Attrs().ParentIndex = under.Attrs().Index
	} else {
		want = &netlink.Vxlan{LinkAttrs: netlink.NewLinkAttrs(), VxlanId: r.cfg.VNI, Port: r.cfg.Port, SrcAddr: ipOf(r.cfg.Underlay)}
	}
	want.Attrs().Name, want.Attrs().MTU, want.Attrs().HardwareAddr = Device, mtu, vtepMAC(r.cfg.Underlay)
	link, err := r.overlayDevice(want)
	if err != nil {
		return 0, err
	}
	device := link.Attrs().Index
	r.mu.Lock()
	r.overlay, r.mtu = device, mtu
	r.mu.Unlock()
	cidr6 := r.cidr6()
	err = inside(r.ns, func() error {
		return writeAll(append(deviceSysctls(Device, cidr6.IsValid()), overlaySysctls(Device)...))
	})
	if link.Attrs().RawFlags&unix.IFF_UP == 0 {
		err = errors.Join(err, wrap(r.host.LinkSetUp(link), "raising %s", Device))
	}
	if !r.cfg.Ethernet {
		err = errors.Join(err, r.setForwarding(device, peers))
	}
	err = errors.Join(err, r.setNeighbours(device, r.cfg.Underlay, peers))
	if cidr6.IsValid() {
		self := nodeIn(cidr6.Addr(), r.cfg.Underlay)
		err = errors.Join(err, r.setAddress(link, self), r.setNeighbours(device, self, peers))
	}
	return device, err
}

// setAddress adds an address to the overlay device if it is missing.
func (r *Router) setAddress(link netlink.Link, self netip.Addr) error {
	all, err := r.host.AddrList(link, familyOf(self))
	if err == nil && !slices.ContainsFunc(all, func(a netlink.Addr) bool { return addrOf(a.IP) == self }) {
		err = assignAddr(r.host, link, self)
	}
	return wrap(err, "giving %s the address %v", Device, self)
}

// UnderlayMTU is the MTU of the device that has the underlay address.
func (r *Router) UnderlayMTU() (int, error) {
	link, err := r.underlay()
	if err != nil {
		return 0, err
	}
	return mtuOf(link), nil
}

// podMTU is the largest packet of a pod that a device carries.
func (r *Router) podMTU(under netlink.Link) int {
	if r.cfg.Ethernet {
		return mtuOf(under)
	}
	return mtuOf(under) - overhead - r.cfg.Tunnelled
}

// mtuOf returns a device's MTU, capped at the largest IPv4 packet.
func mtuOf(link netlink.Link) int { return min(link.Attrs().MTU, 65535) }

// underlay is the device that has the underlay address.
func (r *Router) underlay() (netlink.Link, error) {
	addrs, err := r.host.AddrList(nil, netlink.FAMILY_V4)
	if err != nil {
		return nil, fmt.Errorf("listing addresses: %w", err)
	}
	for _, a := range addrs {
		if addrOf(a.IP) != r.cfg.Underlay {
			continue
		}
		link, err := r.host.LinkByIndex(a.LinkIndex)
		if err != nil {
			return nil, fmt.Errorf("reading the device of %v: %w", r.cfg.Underlay, err)
		}
		return link, nil
	}
	return nil, fmt.Errorf("no device of this host has the underlay address %v: check `address` in the agent's configuration", r.cfg.Underlay)
}

func (r *Router) overlayDevice(want netlink.Link) (netlink.Link, error) {
	link, err := r.host.LinkByName(Device)
	if err == nil && !sameOverlay(link, want) {
		if !isOverlay(link) {
			return nil, fmt.Errorf("device %s %w: rename or remove it (ip link del %[1]s)", Device, ErrForeign)
		}
		if err := r.host.LinkDel(link); err != nil {
			return nil, fmt.Errorf("removing the outdated overlay device: %w", err)
		}
		err = netlink.LinkNotFoundError{}
	}
	if errors.As(err, &netlink.LinkNotFoundError{}) {
		if err := r.host.LinkAdd(want); err != nil {
			if r.cfg.Ethernet {
				return nil, fmt.Errorf("making overlay device %s (macvlan; %v must be on an Ethernet): %w", Device, r.cfg.Underlay, err)
			}
			return nil, fmt.Errorf("making overlay device %s (VXLAN %d on UDP port %d): %w", Device, r.cfg.VNI, r.cfg.Port, err)
		}
		link, err = r.host.LinkByName(Device)
	}
	if err != nil {
		return nil, fmt.Errorf("reading overlay device %s: %w", Device, err)
	}
	if mtu := want.Attrs().MTU; link.Attrs().MTU != mtu {
		if err := r.host.LinkSetMTU(link, mtu); err != nil {
			return nil, fmt.Errorf("setting the MTU of %s to %d: %w", Device, mtu, err)
		}
	}
	return link, nil
}

// isOverlay distinguishes our device from a foreign one with the same name, by its type and its MAC prefix.
func isOverlay(link netlink.Link) bool {
	return (link.Type() == "vxlan" || link.Type() == "macvlan") && bytes.HasPrefix(link.Attrs().HardwareAddr, vtepMAC(netip.IPv4Unspecified())[:2])
}

func sameOverlay(link, want netlink.Link) bool {
	if link.Type() != want.Type() || !bytes.Equal(link.Attrs().HardwareAddr, want.Attrs().HardwareAddr) {
		return false
	}
	if want, ok := want.(*netlink.Vxlan); ok {
		vx, ok := link.(*netlink.Vxlan)
		return ok && vx.VxlanId == want.VxlanId && vx.Port == want.Port && !vx.Learning && vx.SrcAddr.Equal(want.SrcAddr)
	}
	return link.Attrs().ParentIndex == want.Attrs().ParentIndex
}

// setForwarding reconciles the VXLAN forwarding entries, which map each peer's MAC to its underlay address.
func (r *Router) setForwarding(device int, peers map[string]netip.Addr) error {
	want := map[string]netip.Addr{}
	for _, underlay := range peers {
		want[vtepMAC(underlay).String()] = underlay
	}
	have, err := r.host.NeighList(device, unix.AF_BRIDGE)
	if err != nil {
		return fmt.Errorf("listing forwarding entries of %s: %w", Device, err)
	}
	var errs []error
	for _, n := range have {
		mac := n.HardwareAddr.String()
		if underlay, ok := want[mac]; ok && underlay == addrOf(n.IP) && n.State&netlink.NUD_PERMANENT != 0 {
			delete(want, mac)
			continue
		}
		n.Family, n.Flags = unix.AF_BRIDGE, netlink.NTF_SELF
		errs = append(errs, wrap(r.host.NeighDel(&n), "removing the forwarding entry of %s", n.IP))
	}
	for _, underlay := range want {
		errs = append(errs, wrap(r.host.NeighSet(&netlink.Neigh{
			LinkIndex: device, Family: unix.AF_BRIDGE, Flags: netlink.NTF_SELF, State: netlink.NUD_PERMANENT,
			IP: ipOf(underlay), HardwareAddr: vtepMAC(underlay),
		}), "setting the forwarding entry of %v", underlay))
	}
	return errors.Join(errs...)
}

// setNeighbours reconciles the overlay's neighbour entries for the peers, in the address family of self. Each entry's address
// is derived from the peer's underlay address (see nextHop). Next hops are on-link and per device, so no other addresses are
// needed.
func (r *Router) setNeighbours(device int, self netip.Addr, peers map[string]netip.Addr) error {
	want := map[netip.Addr]netip.Addr{} // underlay address by next hop
	for _, underlay := range peers {
		want[nextHop(self, underlay)] = underlay
	}
	have, err := r.host.NeighList(device, familyOf(self))
	if err != nil {
		return fmt.Errorf("listing neighbours of %s: %w", Device, err)
	}
	var errs []error
	for _, n := range have {
		name := addrOf(n.IP)
		underlay, ok := want[name]
		switch {
		case ok && n.State == netlink.NUD_PERMANENT && bytes.Equal(n.HardwareAddr, vtepMAC(underlay)):
			delete(want, name)
		case !ok && n.State != netlink.NUD_NOARP:
			errs = append(errs, wrap(r.host.NeighDel(&n), "removing neighbour %v", name))
		}
	}
	for name, underlay := range want {
		errs = append(errs, wrap(r.host.NeighSet(&netlink.Neigh{
			LinkIndex: device, Family: familyOf(name), State: netlink.NUD_PERMANENT, IP: ipOf(name), HardwareAddr: vtepMAC(underlay),
		}), "setting neighbour %v", name))
	}
	return errors.Join(errs...)
}

func (r *Router) removeOverlay() error {
	link, err := r.host.LinkByName(Device)
	if errors.As(err, &netlink.LinkNotFoundError{}) || err == nil && !isOverlay(link) {
		return nil
	}
	if err == nil {
		err = r.host.LinkDel(link)
	}
	return wrap(err, "removing overlay device %s", Device)
}
