// Package netmap maps IPv4 addresses one to one between networks of the same size, as iptables' NETMAP does.
package netmap

import (
	"encoding/binary"
	"net/netip"
)

// Addr returns the address in a network that has the host bits of addr.
func Addr(addr netip.Addr, to netip.Prefix) netip.Addr {
	mapped := to.Masked().Addr().As4()
	for i, mask := range HostMask(to) {
		mapped[i] |= addr.As4()[i] & mask
	}
	return netip.AddrFrom4(mapped)
}

// Subnet returns the part of a network that corresponds to a part of another.
func Subnet(part, to netip.Prefix) netip.Prefix {
	return netip.PrefixFrom(Addr(part.Addr(), to), part.Bits())
}

// HostMask returns the bits in which the addresses of a network differ.
func HostMask(network netip.Prefix) []byte {
	return binary.BigEndian.AppendUint32(nil, ^uint32(0)>>network.Bits())
}
