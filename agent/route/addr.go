package route

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// gatewayMAC is the hardware address of every pod's host device.
func gatewayMAC() net.HardwareAddr {
	return net.HardwareAddr{0xee, 0xee, 0xee, 0xee, 0xee, 0xee}
}

// podMAC is a pod's hardware address, the same at every site: locally administered, and derived from its first address.
func podMAC(addr netip.Addr) net.HardwareAddr { return macOf(0x70, addr) }

// vtepMAC is the hardware address of a node's overlay device, which its peers derive from its underlay address.
func vtepMAC(underlay netip.Addr) net.HardwareAddr { return macOf(0x76, underlay) }

func macOf(kind byte, addr netip.Addr) net.HardwareAddr {
	a := inIPv4(addr).As4()
	return net.HardwareAddr{0x02, kind, a[0], a[1], a[2], a[3]}
}

// nodeIn returns a node's address in the network of dst. In IPv4 that is its underlay address. In IPv6 it is an address in the
// pod network that ends with the underlay address. Hosts use it as the source of the packets and ICMP errors that they send to
// pods.
func nodeIn(dst, underlay netip.Addr) netip.Addr {
	if dst.Is4() {
		return underlay
	}
	six, four := dst.As16(), underlay.As4()
	copy(six[8:], []byte{0, 0, 0xff, 0xff})
	copy(six[12:], four[:])
	return netip.AddrFrom16(six)
}

// nextHop returns the neighbour that packets to dst go to. In IPv6 it is the node's link-local address on the overlay, which
// the kernel accepts as a gateway regardless of other routes.
func nextHop(dst, via netip.Addr) netip.Addr {
	if dst.Is4() || via.Is6() {
		return via
	}
	return nodeIn(linkLocal(dst, 0), via)
}

// inIPv4 undoes nodeIn and nextHop.
func inIPv4(addr netip.Addr) netip.Addr {
	six := addr.As16()
	return netip.AddrFrom4([4]byte(six[12:]))
}

// own returns addr in the form used to assign it to a device. The address is known to be unique, so duplicate address detection
// is skipped. No prefix route is added.
func own(addr netip.Addr) *netlink.Addr {
	a := &netlink.Addr{IPNet: netOf(addr)}
	if addr.Is6() {
		a.Flags = unix.IFA_F_NODAD | unix.IFA_F_NOPREFIXROUTE
	}
	return a
}

// assignAddr adds an address to a device and returns once the kernel accepts packets for it.
func assignAddr(h *netlink.Handle, link netlink.Link, addr netip.Addr) error {
	if err := h.AddrReplace(link, own(addr)); err != nil {
		return err
	}
	return inUse(h, addr)
}

// inUse waits until the kernel accepts packets for an address. In IPv6 that happens shortly after the netlink reply
// (net/ipv6/addrconf.c, addrconf_dad_work).
func inUse(h *netlink.Handle, addr netip.Addr) error {
	if addr.Is4() {
		return nil
	}
	return await(func() error {
		way, err := h.RouteGet(ipOf(addr))
		if err == nil && way[0].Type != unix.RTN_LOCAL {
			err = fmt.Errorf("%v is not in use yet", addr)
		}
		return err
	})
}

func familyOf(addr netip.Addr) int {
	if addr.Is4() {
		return netlink.FAMILY_V4
	}
	return netlink.FAMILY_V6
}

// everywhere returns the default route's destination for the family of addr.
func everywhere(addr netip.Addr) *net.IPNet { return prefixOf(netip.PrefixFrom(addr, 0).Masked()) }

// vethName is the name of a pod's host device: at most 15 bytes, as the kernel demands.
func vethName(uid string) string {
	sum := sha256.Sum256([]byte(uid))
	return vethPrefix + hex.EncodeToString(sum[:6])
}

func ipOf(addr netip.Addr) net.IP {
	if !addr.IsValid() {
		return nil
	}
	return net.IP(addr.AsSlice())
}

func addrOf(ip net.IP) netip.Addr {
	addr, _ := netip.AddrFromSlice(ip)
	return addr.Unmap()
}

// netOf returns addr as a single-address network, the form that netlink takes.
func netOf(addr netip.Addr) *net.IPNet { return prefixOf(netip.PrefixFrom(addr, addr.BitLen())) }

func prefixOf(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: ipOf(p.Addr()), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}

// DeviceOf returns the name of a pod's host-side device, whether or not the device exists.
func DeviceOf(uid string) string { return vethName(uid) }

// NodeAddr returns the address that pods see for the node with an underlay address. pod is any address of their network.
func NodeAddr(pod, underlay netip.Addr) netip.Addr { return nodeIn(pod, underlay) }

// OverlayMAC returns the source of the frames that the node with an underlay address sends over the overlay.
func OverlayMAC(underlay netip.Addr) net.HardwareAddr { return vtepMAC(underlay) }
