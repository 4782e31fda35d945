// Package inet helps to build IP packets.
package inet

import (
	"encoding/binary"
	"net/netip"
	"slices"
)

// Checksum computes the Internet checksum (RFC 1071).
func Checksum(b []byte) uint16 {
	var sum uint32
	for i := 0; i+1 < len(b); i += 2 {
		sum += uint32(binary.BigEndian.Uint16(b[i:]))
	}
	if len(b)%2 == 1 {
		sum += uint32(b[len(b)-1]) << 8
	}
	for sum>>16 != 0 {
		sum = sum>>16 + sum&0xffff
	}
	return ^uint16(sum)
}

// TransportChecksum computes the checksum of a TCP segment or UDP datagram, with its pseudo-header.
func TransportChecksum(from, to netip.Addr, protocol byte, b []byte) uint16 {
	return Checksum(slices.Concat(from.AsSlice(), to.AsSlice(), []byte{0, protocol, byte(len(b) >> 8), byte(len(b))}, b))
}
