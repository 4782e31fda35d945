package neighbor

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// announce tells all hosts on the Ethernet that addr is at this device.
func announce(device *netlink.LinkAttrs, addr netip.Addr) error {
	if addr.Is4() {
		return sendARP(device, addr)
	}
	return sendAdvertisement(device, addr)
}

// sendARP broadcasts a gratuitous ARP request (RFC 5227, 2.3).
func sendARP(device *netlink.LinkAttrs, addr netip.Addr) error {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)                     //nolint:errcheck // nothing is buffered
	header := []byte{0, 1, 8, 0, 6, 4, 0, 1} // Ethernet, IPv4, their address lengths, request
	request := slices.Concat(header, device.HardwareAddr, addr.AsSlice(), make([]byte, 6), addr.AsSlice())
	return unix.Sendto(fd, request, unix.MSG_DONTWAIT, &unix.SockaddrLinklayer{
		Protocol: binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ARP)),
		Ifindex:  device.Index, Halen: 6, Addr: [8]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff},
	})
}

// sendAdvertisement multicasts an unsolicited neighbor advertisement (RFC 4861, 7.2.6). The kernel adds the checksum.
func sendAdvertisement(device *netlink.LinkAttrs, addr netip.Addr) error {
	const advertisement, override, targetLinkAddress, hopLimit = 136, 0x20, 2, 255
	fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_ICMPV6)
	if err != nil {
		return err
	}
	defer unix.Close(fd) //nolint:errcheck // nothing is buffered
	if err := unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MULTICAST_HOPS, hopLimit); err != nil {
		return err
	}
	message := slices.Concat([]byte{advertisement, 0, 0, 0, override, 0, 0, 0}, addr.AsSlice(), []byte{targetLinkAddress, 1}, device.HardwareAddr)
	return unix.Sendto(fd, message, unix.MSG_DONTWAIT, &unix.SockaddrInet6{Addr: netip.IPv6LinkLocalAllNodes().As16(), ZoneId: uint32(device.Index)})
}
